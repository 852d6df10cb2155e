package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store/internal/subjectindex"
)

// deviceSubject returns the subject of one of many devices.
func deviceSubject(n int) string { return fmt.Sprintf("S.r%d.d%d.t%d", n%10, n, n/10%100) }

// settleFiles writes a stream to its files, and removes the columns of sealed blocks from memory.
func settleFiles(t *testing.T, s *Messages) {
	t.Helper()
	s.Checkpoints().Request()
	for j := s.Work(); j != nil; j = s.Work() {
		j.Run()
		s.Finish(j)
	}
	if err := s.Stopped(); err != nil {
		t.Fatal(err)
	}
	s.Trim(0)
	s.Trim(0)
}

func openInMemoryDisk(t *testing.T, o Options) *Messages {
	t.Helper()
	s, _, err := Open(o, Files{FS: simfs.NewMem(), Dir: "s"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

// The streams of the model tests are so short that a scan always wins. Here searches take every
// way: through the tree, along links, across interrupted links, and over many rounds.
func TestSearchesOfLongStreams(t *testing.T) {
	seeds.Each(t, 4, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 11))
		s := openInMemoryDisk(t, Options{BlockBytes: 16 << 10 << r.IntN(4), ChunkBytes: 4 << 10})
		devices := []int{40, 600, 3000, 20_000}[seed%4]
		subjects := []string{""} // by sequence; empty if removed
		for range 6 {
			for range 1500 {
				subject := deviceSubject(r.IntN(1 + r.IntN(devices)))
				if _, err := s.Append(&Message{Subject: []byte(subject)}); err != nil {
					t.Fatal(err)
				}
				subjects = append(subjects, subject)
			}
			for range 6 {
				from, share := 1+r.IntN(len(subjects)-1), r.IntN(12)
				for seq := from; seq < min(from+r.IntN(900), len(subjects)); seq++ {
					if subjects[seq] != "" && r.IntN(8) < share {
						if err := s.Remove(Seq(seq)); err != nil {
							t.Fatal(err)
						}
						subjects[seq] = ""
					}
				}
			}
			for i := range 20 {
				if i%10 == 5 {
					settleFiles(t, s)
				}
				checkSearches(t, r, s, subjects, randomDevices(r, devices))
			}
		}
	})
}

// randomDevices returns the parts of a filter.
func randomDevices(r *rand.Rand, devices int) (parts []string) {
	for i := range []int{0, 0, 0, 0, 0, 0, 12}[r.IntN(7)] {
		parts = append(parts, fmt.Sprintf("*.*.*.t%d", i/2+r.IntN(2)))
	}
	for range []int{1, 1, 1, 2, 9}[r.IntN(5)] {
		n := r.IntN(1 + r.IntN(devices))
		parts = append(parts, []string{
			deviceSubject(n), deviceSubject(n), fmt.Sprintf("S.r%d.d%d.>", n%10, n), fmt.Sprintf("S.*.d%d.*", n),
			fmt.Sprintf("S.*.*.t%d", n%100), fmt.Sprintf("S.r%d.>", n%10), fmt.Sprintf("*.r%d.*.t%d", n%10, n%7), "S.*", "S.>",
		}[r.IntN(9)])
	}
	return parts
}

// checkSearches compares all searches for one filter with a list of all messages.
func checkSearches(t *testing.T, r *rand.Rand, s *Messages, subjects, parts []string) {
	t.Helper()
	f, from := NewFilter(parts...), Seq(r.IntN(len(subjects)+1)*min(r.IntN(5), 1))
	var all, newest []Seq
	last := map[string]Seq{}
	for seq, subject := range subjects {
		if subject != "" && slices.ContainsFunc(parts, func(p string) bool { return subjectindex.Matches(p, subject) }) {
			all = append(all, Seq(seq))
			if from == 0 || Seq(seq) <= from {
				last[subject] = Seq(seq)
			}
		}
	}
	for _, seq := range last {
		newest = append(newest, seq)
	}
	slices.Sort(newest)
	at, _ := slices.BinarySearch(all, from)
	ahead := all[at:]
	same := func(what string, got, want any, err error) {
		t.Helper()
		if (err != nil && !errors.Is(err, ErrNotFound)) || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("%s of %q from %d: %v, %v; want %v", what, parts, from, got, err, want)
		}
	}
	n, err := s.NumPending(f, from, false)
	same("number", n, len(ahead), err)
	seq, err := s.Next(f, from)
	same("next", seq, append(slices.Clone(ahead), 0)[0], err)
	seq, err = s.Last(f)
	same("last", seq, append([]Seq{0}, all...)[len(all)], err)
	seqs, err := s.MultiLast(f, from, 0, nil)
	same("newest", seqs, newest, err)
	same("views", viewAll(t, s, f, from, 1+r.IntN(200)), ahead, nil)
	if len(all) > 400 || r.IntN(3) > 0 {
		return
	}
	p := Purge{Filter: f, Before: from}
	if r.IntN(2) == 0 {
		p, at = Purge{Filter: f, Keep: 2}, max(len(all)-2, 0)
	} else if from == 0 {
		at = len(all)
	}
	n, err = s.Purge(p)
	same("purge", n, at, err)
	for _, seq := range all[:at] {
		subjects[seq] = ""
	}
}

// viewAll finds the matching messages as a consumer does.
func viewAll(t *testing.T, s *Messages, f Filter, from Seq, batch int) (seqs []Seq) {
	t.Helper()
	room := make([]View, 0, batch)
	for {
		views, next, err := s.Views(f, from, room)
		if err != nil {
			t.Fatal(err)
		}
		if len(views) == 0 {
			return seqs
		}
		for i := range views {
			seqs = append(seqs, views[i].Seq())
		}
		from = next
	}
}
