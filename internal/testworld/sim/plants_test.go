package sim

import (
	"bytes"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/codec"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/engine"
)

// plantSeeds is the number of seeds within which a planted fault must be found.
const plantSeeds = 40

// finds runs seeds with a planted fault until one of them fails the check want. The server
// promises to sync before each answer.
func finds(t *testing.T, want virtual.Check, plants node.Plants) {
	t.Helper()
	others := map[virtual.Check]int{}
	for seed := uint64(1); seed <= plantSeeds; seed++ {
		failure := Run(Options{Seed: seed, Plants: plants, Adjust: func(s *node.Settings) { s.SyncInterval = 0 }}).Failure
		switch {
		case failure == nil:
		case failure.Check == want:
			t.Logf("seed %d: %.300s", seed, failure)
			return
		default:
			others[failure.Check]++
		}
	}
	t.Errorf("none of %d seeds reports %q; other failures: %v", plantSeeds, want, others)
}

// rewrite returns a plant that replaces the messages of clients to subjects with a prefix.
func rewrite(prefix string, replace func(node.Message) []node.Message) node.Plants {
	return node.Plants{Read: func(read []node.Message) (out []node.Message) {
		for _, m := range read {
			if strings.HasPrefix(m.To, prefix) {
				out = append(out, replace(m)...)
			} else {
				out = append(out, m)
			}
		}
		return out
	}}
}

func TestFindsAnswerBeforeSync(t *testing.T) {
	finds(t, virtual.Lost, node.Plants{Engine: func(o *engine.Options) { o.Log.SyncInterval = 100 * time.Millisecond }})
}

func TestFindsDiskThatLiesAboutSyncsOfTheLog(t *testing.T) {
	finds(t, virtual.Lost, node.Plants{SkipCall: func(c simfs.Call) bool {
		return c.Op == simfs.OpWriteSync && strings.HasSuffix(c.Name, ".log")
	}})
}

func TestFindsDiskThatLiesAboutSyncsOfBlocks(t *testing.T) {
	finds(t, virtual.Refused, node.Plants{SkipCall: func(c simfs.Call) bool { return c.Op.Syncs() && strings.HasSuffix(c.Name, ".blk") }})
}

func TestFindsMessageStoredTwice(t *testing.T) {
	finds(t, virtual.Twice, rewrite("FEED", func(m node.Message) []node.Message {
		if len(m.Header) > 0 || strings.HasSuffix(m.Reply, "$FI") {
			return []node.Message{m}
		}
		return []node.Message{m, {To: m.To, Payload: m.Payload}}
	}))
}

func TestFindsMessagesOutOfOrder(t *testing.T) {
	finds(t, virtual.Disorder, node.Plants{Read: func(read []node.Message) []node.Message {
		if !slices.ContainsFunc(read, func(m node.Message) bool { return !bytes.Contains(m.Header, []byte("Nats-Msg-Id")) }) {
			slices.Reverse(read)
		}
		return read
	}})
}

func TestFindsAlteredMessage(t *testing.T) {
	finds(t, virtual.Altered, rewrite("FEED", func(m node.Message) []node.Message {
		m.Payload = bytes.Clone(m.Payload)
		m.Payload[len(m.Payload)-1] ^= 0x80
		return []node.Message{m}
	}))
}

// The server confirms an unknown answer to a delivery, and does nothing else.
func TestFindsForgottenAcknowledgement(t *testing.T) {
	finds(t, virtual.Forgotten, rewrite("$JS.ACK.", func(m node.Message) []node.Message {
		m.Payload = []byte("?")
		return []node.Message{m}
	}))
}

func TestFindsSkippedMessage(t *testing.T) {
	finds(t, virtual.Skipped, rewrite("$JS.API.CONSUMER.CREATE.FEED", func(m node.Message) []node.Message {
		m.Payload = bytes.Replace(m.Payload, []byte(`"deliver_policy":"all"`),
			[]byte(`"deliver_policy":"by_start_sequence","opt_start_seq":9`), 1)
		return []node.Message{m}
	}))
}

func TestFindsMessageThatDoesNotExpire(t *testing.T) {
	finds(t, virtual.Remains, rewrite("FEED", func(m node.Message) []node.Message {
		if bytes.Contains(m.Header, []byte("Nats-TTL")) {
			m.Header = nil
		}
		return []node.Message{m}
	}))
}

func TestFindsCompareAndSetWithoutCompare(t *testing.T) {
	finds(t, virtual.Conflict, rewrite("BUCKET", func(m node.Message) []node.Message {
		m.Header = codec.HeaderDelete(bytes.Clone(m.Header), "Nats-Expected-Last-Subject-Sequence")
		return []node.Message{m}
	}))
}

func TestFindsPurgeThatIgnoresItsFilter(t *testing.T) {
	finds(t, virtual.Differs, rewrite("$JS.API.STREAM.PURGE.", func(m node.Message) []node.Message {
		m.Payload = nil
		return []node.Message{m}
	}))
}

func TestFindsRequestWithoutAnswer(t *testing.T) {
	finds(t, virtual.Stalled, rewrite("$JS.API.STREAM.UPDATE.", func(node.Message) []node.Message { return nil }))
}

// plantedApp calls a function after each turn of a shard. Its result replaces that of the turn.
type plantedApp struct {
	engine.App
	engine.Pauser
	after func(more bool) bool
}

func (a plantedApp) Turn(now int64) bool { return a.after(a.App.Turn(now)) }

func afterTurn(after func(more bool) bool) node.Plants {
	return node.Plants{App: func(app engine.App) engine.App { return plantedApp{app, app.(engine.Pauser), after} }}
}

func TestFindsShardThatSpins(t *testing.T) {
	finds(t, virtual.Restless, afterTurn(func(bool) bool { return true }))
}

func TestFindsScrubberThatNeverPauses(t *testing.T) {
	finds(t, virtual.Restless, node.Plants{Engine: func(o *engine.Options) { o.ScrubRest = time.Millisecond }})
}

func TestFindsPanic(t *testing.T) {
	finds(t, virtual.Panic, afterTurn(func(bool) bool { panic("planted") }))
}

func TestFindsStepThatNeverEnds(t *testing.T) {
	var hanging atomic.Bool
	failure := Run(Options{
		Seed: 1,
		Plants: afterTurn(func(bool) bool {
			hanging.Store(true)
			<-t.Context().Done()
			panic("the test is over") // ends the goroutine of the run
		}),
		StepLimit: func() time.Duration {
			if hanging.Load() {
				return 200 * time.Millisecond
			}
			return time.Hour
		},
	}).Failure
	if failure == nil || failure.Check != virtual.Endless || !strings.HasPrefix(failure.Text, "n1 shard ") {
		t.Errorf("got %.300v, want an endless step of a shard", failure)
	}
}
