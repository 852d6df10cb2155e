package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/outage"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/format"
)

const coldMessages = 60

func finishJobs(s *Messages) {
	for j := s.Work(); j != nil; j = s.Work() {
		j.Run()
		s.Finish(j)
	}
}

// outageStream returns a stream of several blocks, with no chunk in memory. With columns, these stay in memory.
func outageStream(t *testing.T, ttl uint32, columns bool) (*Messages, *outage.Disk) {
	disk := outage.New()
	s, _, err := Open(Options{BlockBytes: 2048, ChunkBytes: 512}, Files{FS: disk, Dir: "s", Foreground: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	for i := range coldMessages {
		m := Message{Subject: fmt.Append(nil, "s.", i%3), Payload: fmt.Appendf(nil, "secret%094d", i+1), Time: int64(i + 1), TTL: ttl}
		if _, err := s.Append(&m); err != nil {
			t.Fatal(err)
		}
	}
	s.Checkpoints().Request()
	finishJobs(s)
	s.Trim(0)
	s.Trim(0)
	for seq := Seq(1); columns && seq <= coldMessages; seq++ {
		if _, err := s.Subject(seq); err != nil {
			t.Fatal(err)
		}
	}
	return s, disk
}

// Each reader reports an outage as such, and succeeds after it.
func TestReadersDuringAnOutage(t *testing.T) {
	var m Message
	viewed := func(load func(View) error) func(*Messages) error {
		return func(s *Messages) error {
			v, err := s.View(5)
			if err != nil {
				return err
			}
			return load(v)
		}
	}
	expire := func(s *Messages) error {
		s.OnRemoved(func(Removal) {})
		_, err := s.Expire(int64(time.Hour), 1000)
		if held, _ := s.Held(); err == nil && held > 0 {
			return fmt.Errorf("%d messages have not expired", held)
		}
		return err
	}
	readers := map[string]func(*Messages) error{
		"Load":             func(s *Messages) error { return s.Load(5, &m) },
		"LoadNext":         func(s *Messages) error { return s.LoadNext(NewFilter("s.1"), 3, &m) },
		"LoadPrev":         func(s *Messages) error { return s.LoadPrev(NewFilter("s.1"), 9, &m) },
		"SequenceFromTime": func(s *Messages) error { _, err := s.SequenceFromTime(5); return err },
		"Reader":           viewed(func(v View) error { return new(Reader).Load(&v, &m) }),
		"Picker": viewed(func(v View) (err error) {
			new(Picker).Read([]View{v}, make([]Message, 1), nil, nil, func(failure error) { err = failure })
			return err
		}),
		"Compact":     func(s *Messages) error { _, err := s.Compact(5); return err },
		"Remove":      func(s *Messages) error { return s.Remove(5) },
		"Erase":       func(s *Messages) error { return s.Erase(5) },
		"expiry, TTL": expire,
		"expiry, age": func(s *Messages) error {
			return errors.Join(s.SetLimits(Limits{MaxAge: time.Minute, IgnoreTTL: true}), expire(s))
		},
		"Pin": func(s *Messages) (err error) {
			p := s.Pin(0)
			defer p.Release()
			for err == nil {
				_, _, err = p.Next(nil)
			}
			if err == io.EOF {
				return nil
			}
			return err
		},
		"Overlap": func(s *Messages) error {
			o, after := s.Overlap()
			p := s.Pin(after)
			defer p.Release()
			kind, record, _ := p.Next(nil) // the first record reads nothing
			return o.CatchUp(Origin{Identity: s.Identity()}, kind, record, false)
		},
		"Scrub": func(s *Messages) error {
			sc := scrub(t, s)
			if len(sc.Damage)+len(sc.Lost) > 0 {
				return ErrCorrupt
			}
			return errors.Join(sc.Trouble...)
		},
	}
	for name, read := range readers {
		for _, columns := range []bool{false, true} {
			if columns && (name == "Remove" || name == "Erase" || name == "Compact") {
				continue // they need no record
			}
			s, disk := outageStream(t, 60, columns)
			disk.Down.Store(true)
			err := read(s)
			if !errors.Is(err, ErrUnavailable) || !errors.Is(err, outage.Err) || errors.Is(err, ErrNotFound) || errors.Is(err, ErrCorrupt) {
				t.Errorf("%s, columns %t: during the outage: %v", name, columns, err)
			}
			if held, _ := s.Held(); s.Stopped() != nil || held != coldMessages {
				t.Errorf("%s, columns %t: %d messages are left; stopped: %v", name, columns, held, s.Stopped())
			}
			disk.Down.Store(false)
			if err := read(s); err != nil {
				t.Errorf("%s, columns %t: after the outage: %v", name, columns, err)
			}
		}
	}
}

// A leader's change cannot be left half done. Its error must not invite another attempt.
func TestLoggedChangeStopsDuringAnOutage(t *testing.T) {
	s, disk := outageStream(t, 0, false)
	disk.Down.Store(true)
	err := s.ReplayFrom(Origin{}, logCompact, []byte{5})
	if !errors.Is(err, outage.Err) || errors.Is(err, ErrUnavailable) || s.Stopped() == nil || errors.Is(s.Stopped(), ErrUnavailable) {
		t.Errorf("%v; stopped: %v", err, s.Stopped())
	}
}

// An outage neither stops the stream, nor keeps an erased message on disk.
func TestWipeGoesOnAfterAnOutage(t *testing.T) {
	for _, columns := range []bool{false, true} {
		s, disk := outageStream(t, 0, false)
		if err := s.Erase(5); err != nil {
			t.Fatal(err)
		}
		wipe := func() {
			for range 5 {
				finishJobs(s)
				s.Checkpoints().Request()
			}
			finishJobs(s)
		}
		if !columns {
			s.Trim(0)
			s.Trim(0)
		}
		disk.Down.Store(true)
		s.Wipe()
		wipe()
		if s.Stopped() != nil || s.Checkpoints().Stale() || disk.Refused.Load() != 1 {
			t.Fatalf("stopped: %v; stale: %t; %d attempts", s.Stopped(), s.Checkpoints().Stale(), disk.Refused.Load())
		}
		disk.Down.Store(false)
		s.Trim(0)
		if !s.Checkpoints().Stale() {
			t.Fatal("nothing asks for another attempt")
		}
		wipe()
		entries, _ := disk.List("s")
		for _, e := range entries {
			if content, _ := vfs.ReadFile(disk, "s/"+e.Name, 1<<20); bytes.Contains(content, fmt.Appendf(nil, "secret%094d", 5)) {
				t.Errorf("columns %t: %s has the erased message", columns, e.Name)
			}
		}
	}
}

// The sound records of a damaged chunk are not given up because their own read has failed, and a state that cannot be opened
// is not damaged.
func TestScrubFencesNothingDuringAnOutage(t *testing.T) {
	s, disk := outageStream(t, 0, true)
	name := s.blockFiles.path(s.blocks[0])
	content, _ := vfs.ReadFile(disk, name, 1<<20)
	content[format.ChunkHead+format.RecordHead+10] ^= 1
	if err := vfs.WriteFile(disk, name, content); err != nil {
		t.Fatal(err)
	}
	reads := 0
	s.files.FS = simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		if c.Op == simfs.OpRead && c.Name == name && c.Off == 0 {
			reads++
		}
		if (c.Op == simfs.OpRead && c.Name == name && c.Off == 0 && reads == 3) || (c.Op == simfs.OpOpen && c.Name == "s/state.a") {
			return simfs.Fault{Err: syscall.EMFILE}
		}
		return simfs.Fault{}
	})
	if sc := scrub(t, s); len(sc.Damage)+len(sc.Lost) > 0 || len(sc.Trouble) != 2 {
		t.Fatalf("%+v", sc)
	}
	s.files.FS = disk
	if sc := scrub(t, s); len(sc.Lost) != 1 || sc.Lost[0].First != 1 || sc.Lost[0].Last != 1 {
		t.Fatalf("%+v", sc)
	}
}
