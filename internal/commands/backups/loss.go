package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/formats/catalog"
)

// These are the exit statuses of the commands.
const (
	StatusSound   = 0
	StatusDamaged = 2
	StatusFailed  = 3
)

// ErrLoss means that a restore may omit messages although it has met no damage, and that Selection.AcceptLoss is not set.
var ErrLoss = errors.New("the restore may omit messages")

// Status returns the exit status of a command with this result and error.
func Status(result any, err error) int {
	switch {
	case Damaged(result, err), errors.Is(err, ErrLoss):
		return StatusDamaged
	case err != nil:
		return StatusFailed
	}
	return StatusSound
}

// Damaged reports whether a command with this result and error has met damage, so that its exit status must say so.
func Damaged(result any, err error) bool {
	if err != nil {
		return errors.Is(err, backuprepo.ErrDamaged)
	}
	switch result := result.(type) {
	case *Listing:
		return len(result.Damage) > 0 || result.Outdated != ""
	case *Result:
		return len(result.Losses)+len(result.Recovered) > 0
	}
	return false
}

// newResult begins the result of a restore. Without AcceptLoss, it fails if streams may be missing or outdated.
func newResult(ctx context.Context, c *backuprepo.Catalog, o *Selection) (*Result, error) {
	doubts, err := c.Doubts(ctx, o.at(), o.Stream != "")
	if err != nil {
		return nil, err
	}
	if len(doubts) > 0 && (!o.AcceptLoss || len(c.Streams) == 0) {
		return nil, errors.Join(doubts[:min(len(doubts), shownMax)]...)
	}
	r := &Result{Streams: []Restored{}, Warnings: []string{}, Losses: []string{}, Recovered: c.Recovered()}
	for _, doubt := range doubts {
		r.lose("%v", doubt)
	}
	if len(doubts) == 0 && len(c.Damage) > 0 {
		r.warn("the repository has damage, which `peregrine backup check` names")
	}
	if c.Locked > 0 {
		r.warn("%d objects are %v. Their points are left out", c.Locked, backuprepo.ErrKey)
	}
	if r.Omissions, err = awaitIndexes(ctx, c, o.at()); err != nil {
		return nil, err
	}
	r.Warnings = append(r.Warnings, slices.DeleteFunc(c.Gaps(ctx, o.at()), func(gap string) bool {
		return slices.Contains(r.Omissions, gap)
	})...)
	return r, nil
}

// awaitIndexes is Catalog.Unindexed, but leaves a running upload two seconds to store its index.
func awaitIndexes(ctx context.Context, c *backuprepo.Catalog, at int64) ([]string, error) {
	for pause := 128 * time.Millisecond; ; pause *= 2 {
		unindexed, err := c.Unindexed(ctx, at)
		if len(unindexed) == 0 || err != nil || pause > 2*time.Second {
			return unindexed, err
		}
		time.Sleep(pause)
	}
}

func (r *Result) omit(format string, args ...any) {
	r.Omissions = append(r.Omissions, fmt.Sprintf(format, args...))
}

// checkOmissions returns ErrLoss if the operator has yet to accept the omissions.
func (r *Result) checkOmissions(o *Selection) error {
	if len(r.Omissions) == 0 || o.AcceptLoss {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrLoss, strings.Join(r.Omissions[:min(len(r.Omissions), shownMax)], ". "))
}

func (r *Result) lose(format string, args ...any) {
	r.Losses = append(r.Losses, fmt.Sprintf(format, args...))
}

// shownMax bounds the reasons in an error, and the ranges in a line of text.
const shownMax = 20

// addLoss reports what a salvaged stream lacks, and returns the ranges of its lost sequences.
func (r *Result) addLoss(state *backuprepo.State) (ranges [][2]uint64) {
	loss := &state.Loss
	var shown []string
	for first, last := range loss.Messages.Runs() {
		ranges = append(ranges, [2]uint64{first, last})
		switch {
		case len(shown) > shownMax:
		case len(shown) == shownMax:
			shown = append(shown, "and more, which --json lists")
		case first == last:
			shown = append(shown, fmt.Sprint(first))
		default:
			shown = append(shown, fmt.Sprintf("%d-%d", first, last))
		}
	}
	if len(ranges) > 0 {
		r.lose("'%s' has lost %d messages, with the sequences %s", state.Key, loss.Messages.Count(), strings.Join(shown, ", "))
	}
	if loss.History {
		r.lose("'%s' has lost an index: removed messages may be back, and its configuration and consumers may be outdated", state.Key)
	}
	if loss.Definitions {
		r.lose("'%s' has lost its configuration and its consumers: it has no limits, and its only subject is its name", state.Key)
	}
	if loss.Positions {
		r.lose("the consumers of '%s' have lost their positions, and deliver its messages again", state.Key)
	}
	return ranges
}

// plainEntry replaces the lost entry of a stream by one that keeps all messages.
func plainEntry(state *backuprepo.State) (json.RawMessage, error) {
	return json.Marshal(catalog.Stream[map[string]any]{Account: state.Account, Created: timeOf(state.Created), Config: map[string]any{
		"name": state.Name, "subjects": []string{state.Name}, "retention": "limits", "storage": "file", "discard": "old", "num_replicas": 1,
		"max_consumers": -1, "max_msgs": -1, "max_bytes": -1, "max_msgs_per_subject": -1, "max_msg_size": -1,
	}})
}
