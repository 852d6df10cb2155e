package notes

// Kind is the first byte of a note.
type Kind byte

// Each kind needs a row in sizes.
const (
	// Unknown is no kind of this release.
	Unknown Kind = 0
	// StandBy begins a hand-over: successor u64 | term u64 | number u64.
	StandBy Kind = 1
	// Taken names messages that the leader has taken during a hand-over: a fingerprint u64 for each one.
	Taken Kind = 2
	// Cancel ends a hand-over.
	Cancel Kind = 3
	// NoCopies asks a follower to answer its copies of pull requests: follower u64 | term u64.
	NoCopies Kind = 16
	// MarkPulls asks the successor in a leader transfer to mark its copies of pull requests: term u64 | number u64 | successor u64.
	MarkPulls Kind = 17
	// PullsListed tells it that the leader's list replaces the marked copies: term u64 | number u64.
	PullsListed Kind = 18
	// PullEnded names a pull request that has got its last message: consumer | a space | reply subject.
	PullEnded Kind = 19
	// Idempotent and Refused are in the logs of version 0.3.0 and before. Nothing reads them, but their numbers stay reserved.
	Idempotent Kind = 32
	Refused    Kind = 33
)

// sizes has the least size of each kind of note in bytes, with its first byte. Two rows with the same number do not compile.
var sizes = [256]uint8{
	StandBy:     25,
	Taken:       1,
	Cancel:      1,
	NoCopies:    17,
	MarkPulls:   25,
	PullsListed: 17,
	PullEnded:   4,
	Idempotent:  26,
	Refused:     23,
}

// Append appends the beginning of a note to dst.
func (k Kind) Append(dst []byte) []byte { return append(dst, byte(k)) }

// Cut returns the kind of a note and the bytes after the first one. The kind is Unknown if the note is too short for it.
func Cut(note []byte) (_ Kind, body []byte) {
	if len(note) == 0 || sizes[note[0]] == 0 || len(note) < int(sizes[note[0]]) {
		return Unknown, nil
	}
	return Kind(note[0]), note[1:]
}
