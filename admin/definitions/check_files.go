package definitions

import "context"

// Check validates a file or directory without a cluster. The error is an [Errors].
func Check(path string) error {
	files, err := read(path)
	if err != nil {
		return Errors{{Position: Position{File: path}, Text: err.Error()}}
	}
	d, err := parseAll(context.Background(), files, Parse)
	if err == nil && d.detached {
		err = errDetached(path)
	}
	return err
}

func errDetached(path string) Errors {
	return Errors{{Position: Position{File: path}, Text: "definitions of one vhost; want those of a cluster, in which each names its vhost"}}
}
