package main

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"

	"github.com/brokerd/brokerd/internal/release"
)

// version is what brokerd reports. Packages set it with -X main.version=1.2.3.
var version = release.Version

func versionText() string {
	name, commit := buildName()
	if commit != "" {
		commit = "commit " + commit + ", "
	}
	return fmt.Sprintf("%s (%s%s %s/%s)", name, commit, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

// pseudoVersion is a version that go install gives a commit without a tag. It ends with the commit.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

// buildName returns the name and version that nodes announce, and the commit if it is known.
func buildName() (name, commit string) {
	shown := version
	if info, ok := debug.ReadBuildInfo(); ok {
		if m := pseudoVersion.FindStringSubmatch(info.Main.Version); m != nil {
			commit = m[1]
		}
		for _, s := range info.Settings {
			switch {
			case s.Key == "vcs.revision" && len(s.Value) >= 12:
				commit = s.Value[:12]
			case s.Key == "vcs.modified" && s.Value == "true":
				shown += "+dirty"
			}
		}
	}
	return "brokerd " + shown, commit
}
