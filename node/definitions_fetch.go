package node

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/node/config"
)

// Bounds of the download of definitions.url.
const (
	fetchTimeout = time.Minute
	maxFetched   = 512 << 20
)

// loadFromURL loads definitions.url and keeps a copy. A cluster in use outlasts a failing server.
func (n *Node) loadFromURL(ctx context.Context) error {
	kept := n.definitionsPath()
	fresh, unused := kept+".new", n.unused()
	defer os.Remove(fresh)
	err := fetchDefinitions(ctx, n.cfg, fresh)
	if err == nil {
		n.allowLinkFiles(fresh)
		if err = n.loadDefinitions(ctx, fresh); err == nil {
			return os.Rename(fresh, kept)
		}
		mistakes, invalid := errors.AsType[definitions.Errors](err)
		if !invalid {
			return err
		}
		for i := range mistakes {
			mistakes[i].Position.File = "the answer"
		}
	}
	// A cluster whose queues are all transient looks unused after a restart.
	report, noCopy := definitions.Redeclare(audit.WithActor(ctx, definitionsActor), n.broker, kept)
	switch {
	case noCopy == nil:
		n.log.Error("the URL of the definitions fails; the node goes on with their last good copy", "cause", err, "declared_again", report.Counts.Create)
		for _, w := range report.Warnings {
			n.log.Warn("definitions", "warning", w.Error())
		}
	case unused:
		return err
	default:
		n.log.Error("the URL of the definitions fails; the cluster keeps those that it has", "cause", err, "copy", noCopy)
	}
	return nil
}

// copyFromURL is loadFromURL without the import. The server may be gone by the time of a promotion.
func (n *Node) copyFromURL(ctx context.Context) error {
	fresh := n.definitionsPath() + ".new"
	defer os.Remove(fresh)
	if err := fetchDefinitions(ctx, n.cfg, fresh); err != nil {
		return err
	}
	if err := definitions.Check(fresh, n.cfg.Admin.LikeRabbitMQ); err != nil {
		return err
	}
	n.allowLinkFiles(fresh)
	return os.Rename(fresh, n.definitionsPath())
}

// fetchDefinitions downloads definitions.url to a file. Errors omit the URL, which may hold a token.
func fetchDefinitions(ctx context.Context, cfg *config.Config, path string) error {
	secure, err := cfg.Definitions.TLS.Load("definitions.tls")
	if err != nil {
		return err
	}
	client := http.Client{Timeout: fetchTimeout, Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true},
		CheckRedirect: func(r *http.Request, via []*http.Request) error {
			if len(via) > 10 || via[0].URL.Scheme == "https" && r.URL.Scheme != "https" {
				return errors.New("the server redirects too often, or away from TLS")
			}
			r.Header.Del("Referer") // it would show the URL to the next server
			return nil
		}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, cfg.Definitions.URL, nil)
	if err != nil {
		return errors.New("not a URL")
	}
	r, err := client.Do(request)
	if err != nil {
		return err.(*url.Error).Err // Do returns no other type
	}
	defer r.Body.Close()
	if r.StatusCode != http.StatusOK {
		return errors.New("the server answers " + r.Status)
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, http.MaxBytesReader(nil, r.Body, maxFetched))
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if definitions.DefinesNothing(ctx, path) {
		return errors.New("the answer defines nothing")
	}
	return nil
}
