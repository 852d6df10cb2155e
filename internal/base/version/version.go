package version

import (
	"runtime/debug"
	"sync"
)

// release is Peregrine's version, which the packages and the manual page get from the program.
// Only packaging/helm-values.yaml repeats it. Binaries built from a repository add the revision.
const release = "0.4.0"

// revisionLength is the number of digits of a revision that nats-server shows.
const revisionLength = 7

// String returns release, followed by the revision if it is known.
func String() string {
	revision, modified := Revision()
	if revision == "" {
		return release
	}
	if modified {
		revision += ".dirty"
	}
	return release + "+" + revision
}

// buildInfo is read once, because each monitoring page shows the version.
var buildInfo = sync.OnceValues(debug.ReadBuildInfo)

// Revision returns the first digits of the commit that the binary was built
// from, or "" if the build has not recorded it. modified means that there were
// uncommitted changes.
func Revision() (revision string, modified bool) {
	info, ok := buildInfo()
	if !ok {
		return "", false
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			revision = s.Value[:min(len(s.Value), revisionLength)]
		case "vcs.modified":
			modified = s.Value == "true"
		}
	}
	return revision, modified
}
