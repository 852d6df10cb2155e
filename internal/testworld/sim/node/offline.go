package node

import (
	"regexp"
	"slices"
)

var (
	abandonedRepair = regexp.MustCompile(`^JetStream stream "([^"]+)" .* the log cannot wait for copies`)
	offlineStream   = regexp.MustCompile(`^JetStream stream '\S+ > (\S+)' is offline, because all its replicas are damaged`)
	missingFiles    = regexp.MustCompile(`^JetStream stream '\S+ > (\S+)' is offline, because none of its servers has its files`)
)

// offlineStreams finds the streams that are offline because a full commit log has ended their repair, or because all their disks are wiped.
type offlineStreams struct {
	abandoned []string // a replica has stopped waiting for copies
	pending   []string // for TakeOffline
}

// noteError reads a line of a server's log.
func (o *offlineStreams) noteError(text string) {
	if match := abandonedRepair.FindStringSubmatch(text); match != nil {
		o.abandoned = append(o.abandoned, match[1])
	}
	match := offlineStream.FindStringSubmatch(text)
	if match != nil && slices.Contains(o.abandoned, match[1]) {
		o.abandoned = slices.DeleteFunc(o.abandoned, func(name string) bool { return name == match[1] })
		o.pending = append(o.pending, match[1])
	}
}

// noteWarning is noteError for a warning.
func (o *offlineStreams) noteWarning(text string) {
	if match := missingFiles.FindStringSubmatch(text); match != nil {
		o.pending = append(o.pending, match[1])
	}
}

// TakeOffline returns each stream once that offlineStreams has found. It omits streams that are offline for other reasons, so that
// these fail the run.
func (n *Network) TakeOffline() []string {
	streams := n.offline.pending
	n.offline.pending = nil
	return streams
}
