package main

import (
	"cmp"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
)

// version overrides the build information. Releases set it with -X main.version=1.2.3.
var version string

func versionText() string {
	name, commit := release()
	if commit != "" {
		commit = "commit " + commit + ", "
	}
	return fmt.Sprintf("%s (%s%s %s/%s)", name, commit, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

// pseudoVersion is a version that go install gives a commit without a tag. It ends with the commit.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

// release returns the name and version that nodes announce, and the commit if it is known.
func release() (name, commit string) {
	shown := version
	if info, ok := debug.ReadBuildInfo(); ok {
		shown = cmp.Or(version, info.Main.Version)
		for _, s := range info.Settings {
			switch {
			case s.Key == "vcs.revision" && len(s.Value) >= 12:
				commit = s.Value[:12]
			case s.Key == "vcs.modified" && s.Value == "true" && version != "":
				shown += "+dirty"
			}
		}
	}
	if m := pseudoVersion.FindStringSubmatch(shown); commit == "" && m != nil {
		commit = m[1]
	}
	return "brokerd " + cmp.Or(shown, "(devel)"), commit
}
