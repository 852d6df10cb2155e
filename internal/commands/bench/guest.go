package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A server of --url may have the streams and clients of others. So each run there uses names and subjects of its own.

// guestScenarios are the JetStream scenarios that need no setting of the server.
var guestScenarios = []string{"js-async", "js-sync10", "js-pull", "js-push", "js-ordered", "js-kv"}

func (s *Scenario) runsAsGuest() bool { return slices.Contains(guestScenarios, s.Name) }

// runAsGuest runs a scenario on a running server, and removes its stream, also after a failure or an interrupt.
func runAsGuest(ctx context.Context, s *Scenario, server *Target, o Options) (Result, error) {
	t := *server
	t.scope = "_" + rand.Text()[:8]
	result, err := runScenario(ctx, s, &t, o)
	if failure := removeStreams(&t); failure != nil {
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
