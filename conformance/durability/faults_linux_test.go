package durability

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// frailDisk is a disk whose syncs can fail and whose power can be cut.
type frailDisk struct {
	*syncs
	*harness.Disk
}

func newFrailDisk(t *testing.T) *frailDisk {
	return &frailDisk{newSyncs(t), harness.NewDisk(t, t.TempDir())}
}

// launch starts a server on the disk. ready is false if it ended instead.
func (d *frailDisk) launch(t *testing.T) (s *harness.Server, ready bool) {
	command := append(append(d.Enter(), d.launcher(t)...), harness.Binary(t, harness.Peregrine), "-a", "127.0.0.1", "-p", "-1", "-m",
		"-1", "-js", "-sd", d.Dir)
	s = harness.Run(t, harness.Peregrine, command...)
	harness.Poll(t, "the server is ready or has ended", func() bool {
		select {
		case <-s.Exited():
			return true
		default:
			ready = s.Log.Count(`Server is ready$`) > 0
			return ready
		}
	})
	if ready {
		next(t, s, 1)
	}
	return s, ready
}

// start starts a server on a disk that is good.
func (d *frailDisk) start(t *testing.T) *harness.Server {
	s, ready := d.launch(t)
	if !ready {
		t.Fatalf("the server does not start: %s", s.Log.Tail(20))
	}
	return s
}

// cutPower ends the server and loses everything that was not synced.
func (d *frailDisk) cutPower(s *harness.Server) {
	d.Cut()
	s.Kill()
	d.Restart()
}

// TestFaultsInTurn has a disk that stops to sync under load. The server is started twice on
// it, then once on a good disk, and finally the power is cut: nothing is missing that clients
// were told. Each round fails the syncs of other files.
func TestFaultsInTurn(t *testing.T) {
	random := rand.New(rand.NewPCG(harness.Seed(t), 3))
	disk, all := newFrailDisk(t), flows(6)
	for _, f := range all {
		f.mayFail = true
	}
	places := []string{"/log/", "/streams/", "/catalog", "/"}
	rounds := max(2, kills(t)/10)
	for round := range rounds {
		place := places[round%len(places)]
		s := disk.start(t)
		w := newWork(t, s, all, round == 0, random)
		w.goOn(time.Duration(50+random.IntN(200)) * time.Millisecond)
		disk.bad.Store(&place)
		nc := open(t, s)
		// syncs the catalog
		harness.Must(t, nc.Publish(fmt.Sprintf("$JS.API.STREAM.CREATE.NEW%d", round), fmt.Appendf(nil, `{"name":"NEW%d"}`, round)))
		harness.Poll(t, "healthz tells of the disk", func() bool {
			code, text := healthz(t, s)
			return code == 503 && strings.Contains(text, "input/output error")
		})
		s.Kill()
		w.end(t, round)

		for range 2 {
			s, ready := disk.launch(t)
			if !ready {
				if code := s.Exit(); code == 0 || s.Log.Count(`Can't start JetStream: .* input/output error$`) == 0 {
					t.Errorf("round %d: a server that cannot sync %s ends with %d: %s", round, place, code, s.Log.Tail(5))
				}
				continue
			}
			w := newWork(t, s, all, false, random)
			w.goOn(time.Duration(random.IntN(100)) * time.Millisecond)
			s.Kill()
			w.end(t, round)
		}

		disk.bad.Store(nil)
		s = disk.start(t)
		w = newWork(t, s, all, false, random)
		w.goOn(time.Duration(random.IntN(200)) * time.Millisecond)
		disk.cutPower(s)
		w.end(t, round)
	}
	if disk.failed.Load() == 0 {
		t.Error("no sync has failed")
	}
	total := finish(t, disk.start(t), all, false, random)
	t.Logf("%d power cuts after %d failed syncs, %d messages", rounds, disk.failed.Load(), total)
}
