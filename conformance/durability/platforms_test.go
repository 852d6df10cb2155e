//go:build platforms

package durability

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// Each program continues the work of another one, after a kill and after a stop. The order changes with the seed.
func TestDirectoryMovesBetweenPlatforms(t *testing.T) {
	programs := filepath.SplitList(os.Getenv("PLATFORM_BINS"))
	if len(programs) == 0 {
		t.Fatal("PLATFORM_BINS names no program; make windows and make arm set it")
	}
	programs = append(programs, harness.Binary(t, harness.Peregrine))
	seed := harness.Seed(t)
	random := rand.New(rand.NewPCG(seed, 1))
	random.Shuffle(len(programs), func(i, j int) { programs[i], programs[j] = programs[j], programs[i] })
	dir, all := t.TempDir(), flows(20)
	for round := range 2 * len(programs) {
		s := harness.StartProgram(t, programs[round%len(programs)], "-js", "-sd", dir)
		w := newWork(t, s, all, round == 0, rand.New(rand.NewPCG(seed, uint64(round)+2)))
		w.goOn(time.Second)
		if round < len(programs) {
			s.Kill()
		} else if code := s.Stop(); code != 0 {
			t.Errorf("round %d: exit code %d", round, code)
		}
		w.end(t, round)
	}
	if finish(t, start(t, dir), all, false, random) == 0 {
		t.Error("nothing was published")
	}
}

func jetStreamOf(t *testing.T, s *harness.Server) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(open(t, s), jetstream.WithDefaultTimeout(patience))
	harness.Must(t, err)
	return js
}

// Sequences and the values of counters pass 2^31, 2^32 and 2^53, also across a kill.
func TestLargeSequences(t *testing.T) {
	dir, ctx := t.TempDir(), t.Context()
	firsts := []uint64{1<<31 - 5, 1<<32 - 5, 1<<53 - 5}
	s := start(t, dir)
	js := jetStreamOf(t, s)
	for _, first := range firsts {
		name := fmt.Sprint("S", first)
		stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, FirstSeq: first, AllowMsgCounter: true})
		harness.Must(t, err)
		for range 10 {
			m := &nats.Msg{Subject: name, Header: nats.Header{"Nats-Incr": {fmt.Sprint("+", first)}}}
			_, err := js.PublishMsg(ctx, m)
			harness.Must(t, err)
		}
		harness.Must(t, stream.DeleteMsg(ctx, first+6))
		_, err = stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "C"})
		harness.Must(t, err)
	}
	s.Kill()
	js = jetStreamOf(t, start(t, dir))
	for _, first := range firsts {
		c, err := js.Consumer(ctx, fmt.Sprint("S", first), "C")
		harness.Must(t, err)
		for _, i := range []uint64{0, 1, 2, 3, 4, 5, 7, 8, 9} {
			m, err := c.Next(jetstream.FetchMaxWait(patience))
			harness.Must(t, err)
			meta, err := m.Metadata()
			harness.Must(t, err)
			if want := fmt.Sprintf(`{"val":"%d"}`, (i+1)*first); meta.Sequence.Stream != first+i || string(m.Data()) != want {
				t.Errorf("message %d is %s; want %d with %s", meta.Sequence.Stream, m.Data(), first+i, want)
			}
			harness.Must(t, m.DoubleAck(ctx))
		}
		if info, err := c.Info(ctx); err != nil || info.AckFloor.Stream != first+9 {
			t.Errorf("from %d on: %+v, %v", first, info, err)
		}
	}
}

// The stream is larger than the address space of 32 bits. After a kill, gets touch each of its blocks.
func TestStreamAbove4GiB(t *testing.T) {
	const size, count = 256 << 10, 17_000
	dir, ctx := t.TempDir(), t.Context()
	payload := func(seq uint64) []byte { return bytes.Repeat(binary.LittleEndian.AppendUint64(nil, seq), size/8) }
	s := start(t, dir)
	js := jetStreamOf(t, s)
	_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", MaxBytes: 5 << 30})
	harness.Must(t, err)
	for seq := uint64(1); seq <= count; seq++ {
		if seq%32 != 0 && seq != count {
			harness.Must(t, js.Conn().Publish("S", payload(seq)))
		} else if ack, err := js.Publish(ctx, "S", payload(seq)); err != nil || ack.Sequence != seq {
			t.Fatalf("message %d: %+v, %v", seq, ack, err)
		}
	}
	s.Kill()
	s = start(t, dir)
	stream, err := jetStreamOf(t, s).Stream(ctx, "S")
	harness.Must(t, err)
	if state := stream.CachedInfo().State; state.Msgs != count || state.Bytes < count*size {
		t.Fatalf("%+v", state)
	}
	for seq := uint64(count); seq > 0; seq -= 10 {
		if m, err := stream.GetMsg(ctx, seq); err != nil || !bytes.Equal(m.Data, payload(seq)) {
			t.Fatalf("message %d differs, or %v", seq, err)
		}
	}
	harness.Must(t, stream.Purge(ctx))
	if code := s.Stop(); code != 0 || s.Log.Count(`\[(ERR|FTL)\]`) > 0 {
		t.Errorf("exit code %d\n%s", code, s.Log.Tail(20))
	}
}
