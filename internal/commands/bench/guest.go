package bench

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A server of --url may have the streams and clients of others. So the command uses names and subjects of its own there, and
// limits what it stores.

func newScope() string { return "_" + rand.Text()[:8] }

// These bound the stream of a run. The largest scenario fits into guestBytesMax, and the bucket into guestBytesMin.
const (
	guestBytesMax = 256 << 20
	guestBytesMin = 4 << 20
	guestShare    = 4  // a run takes at most this fraction of the free quota
	storedExtra   = 96 // bytes that a stream counts for a message besides its payload, at most
)

var errNoRoom = errors.New("the server or the account has too little free storage for the scenario")

// quota is an account, or one of its tiers, in the answer to $JS.API.INFO.
type quota struct {
	Storage  uint64
	Reserved uint64 `json:"reserved_storage"`
	Limits   struct {
		Storage int64 `json:"max_storage"`
		Stream  int64 `json:"storage_max_stream_bytes"`
	}
	Tiers map[string]quota
}

// room returns the bytes that a run may store.
func (q quota) room() int64 {
	if tier, ok := q.Tiers["R1"]; ok {
		q = tier
	}
	room := int64(guestBytesMax)
	if q.Limits.Storage >= 0 {
		room = min(room, (q.Limits.Storage-max(int64(q.Storage), int64(q.Reserved)))/guestShare)
	}
	if q.Limits.Stream > 0 {
		room = min(room, q.Limits.Stream)
	}
	return room
}

// limitStreams makes m create streams that leave most of the account's quota to others.
func (m *manager) limitStreams() error {
	body, err := m.ask("$JS.API.INFO", "")
	if err != nil {
		return err
	}
	var q quota
	if err := json.Unmarshal(body, &q); err != nil {
		return err
	}
	if m.bytesMax = q.room(); m.bytesMax < guestBytesMin {
		return errNoRoom
	}
	return nil
}

// shrink lowers the limit of the streams, and reports true, if err says that the server cannot reserve it. $JS.API.INFO does not show
// the limit of the server.
func (m *manager) shrink(err error) bool {
	const noStorage, noPeer = "10047", "10005"
	if err == nil || m.bytesMax/guestShare < guestBytesMin {
		return false
	}
	m.bytesMax /= guestShare
	return strings.Contains(err.Error(), noStorage) || strings.Contains(err.Error(), noPeer)
}

// guestScenarios are the JetStream scenarios that need no setting of the server.
var guestScenarios = []string{"js-async", "js-sync10", "js-pull", "js-push", "js-ordered", "js-kv"}

func (s *Scenario) runsAsGuest() bool { return slices.Contains(guestScenarios, s.Name) }

// quickAsGuest returns the short set for a running server. Its JetStream scenarios are the guestScenarios.
func quickAsGuest() []*Scenario {
	return selectScenarios(func(s *Scenario) bool { return s.runsAsGuest() || (s.Quick && s.Sync == syncNothing) })
}

// runAsGuest runs a scenario on a running server, and removes its stream, also after a failure or an interrupt.
func runAsGuest(ctx context.Context, s *Scenario, t *Target, o Options) (Result, error) {
	result, err := runScenario(ctx, s, t, o)
	if failure := removeStreams(t); failure != nil {
		err = errors.Join(err, fmt.Errorf("a stream whose name ends in %s may be left: %w", t.scope, failure))
	}
	return result, err
}

func removeStreams(t *Target) error {
	c, err := dial(t)
	if err != nil {
		return err
	}
	defer c.close()
	if c.raw == nil {
		c.setTimeouts(t.Patience)
	}
	m, err := newManager(c, t)
	if err != nil {
		return err
	}
	for _, name := range []string{m.name, t.bucketStream()} {
		const notFound = "10059"
		if _, err := m.ask("$JS.API.STREAM.DELETE."+name, ""); err != nil && !strings.Contains(err.Error(), notFound) {
			return err
		}
	}
	return nil
}

// subject returns the subject of stream i.
func (t *Target) subject(i int) string { return fmt.Sprintf("bench%s.%05d", t.scope, i) }

func (t *Target) bucket() string       { return "bench" + t.scope }
func (t *Target) bucketStream() string { return "KV_" + t.bucket() }
