package store

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"
)

// costCase is an operation on a stream in which each of n devices has history messages.
type costCase struct {
	name string
	// most is the number of steps that it may take.
	most func(n, history int) int
	run  func(t *testing.T, s *Messages, n int) error
}

func constant(steps int) func(int, int) int { return func(int, int) int { return steps } }
func perMessage(steps int) func(int, int) int {
	return func(n, history int) int { return steps * n * history }
}

func oneDevice(n int) Filter { return NewFilter(fmt.Sprintf("S.r%d.d%d.>", n%10, n)) }

// fewSteps is the cost of an operation on a few messages, a few microseconds.
const fewSteps = 8000

func afterAppend(f Filter) func(*testing.T, *Messages, int) error {
	return func(t *testing.T, s *Messages, _ int) error {
		seq, err := s.Append(&Message{Subject: []byte("S.r1.new.t7"), Time: s.lastTime})
		if got := viewAll(t, s, f, seq, 64); err == nil && len(got) != 1 {
			t.Errorf("found %v", got)
		}
		return errors.Join(err, s.Remove(seq))
	}
}

func second[T any](_ T, err error) error { return err }

var costCases = []costCase{
	{"watcher of all at the end", constant(fewSteps), afterAppend(NewFilter("S.>"))},
	{"wildcard at the end", constant(fewSteps), afterAppend(NewFilter("S.r1.>"))},
	{"inner wildcards at the end", constant(fewSteps), afterAppend(NewFilter("S.*.*.t7"))},
	{"several filters at the end", constant(fewSteps), afterAppend(NewFilter("S.r1.>", "S.r2.>", "S.r3.>", "S.*.*.t8", "S.*.*.t9", "S.x"))},
	{"read one device", constant(fewSteps), func(t *testing.T, s *Messages, n int) error {
		viewAll(t, s, oneDevice(n-1), 1, 64)
		return nil
	}},
	{"read two distant subjects", constant(fewSteps), func(t *testing.T, s *Messages, n int) error {
		viewAll(t, s, NewFilter(deviceSubject(3), deviceSubject(n-3)), 1, 64)
		return nil
	}},
	{"read one device in any region", constant(8 * fewSteps), func(t *testing.T, s *Messages, n int) error {
		viewAll(t, s, NewFilter(fmt.Sprintf("S.*.d%d.*", n/2)), 1, 64)
		return nil
	}},
	{"read a hundredth", perMessage(30), func(t *testing.T, s *Messages, _ int) error {
		viewAll(t, s, NewFilter("S.*.*.t7"), 1, 64)
		return nil
	}},
	{"next of a subject", constant(fewSteps), func(_ *testing.T, s *Messages, n int) error {
		return second(s.Next(NewFilter(deviceSubject(n/2)), s.last-Seq(n)))
	}},
	{"next of a device", constant(fewSteps), func(_ *testing.T, s *Messages, n int) error { return second(s.Next(oneDevice(n/2), 1)) }},
	{"next of a rare type", perMessage(1), func(_ *testing.T, s *Messages, _ int) error {
		return second(s.Next(NewFilter("S.*.*.rare"), s.last-Seq(s.msgs/10)))
	}},
	{"last of all", constant(fewSteps), func(_ *testing.T, s *Messages, _ int) error { return second(s.Last(NewFilter("S.>"))) }},
	{"last of a region", constant(fewSteps), func(_ *testing.T, s *Messages, _ int) error { return second(s.Last(NewFilter("S.r4.>"))) }},
	{"last of a device", constant(fewSteps), func(_ *testing.T, s *Messages, _ int) error { return second(s.Last(oneDevice(5))) }},
	{"count all", constant(fewSteps), func(_ *testing.T, s *Messages, n int) error {
		return second(s.NumPending(NewFilter("S.>"), Seq(n/2), false))
	}},
	{"count near the end", constant(fewSteps), func(_ *testing.T, s *Messages, _ int) error {
		return second(s.NumPending(NewFilter("S.*.*.t7"), s.last-100, false))
	}},
	{"count a device from the middle", constant(fewSteps), func(_ *testing.T, s *Messages, n int) error {
		return second(s.NumPending(oneDevice(7), s.last-Seq(n), false))
	}},
	{"count a region", perMessage(4), func(_ *testing.T, s *Messages, _ int) error {
		return second(s.NumPending(NewFilter("S.r1.>"), 1, false))
	}},
	{"count many wide filters", perMessage(160), func(_ *testing.T, s *Messages, _ int) error {
		var parts []string
		for i := range 60 {
			parts = append(parts, fmt.Sprintf("S.*.*.t%d", i))
		}
		return second(s.NumPending(NewFilter(parts...), 1, false))
	}},
	{"newest of all", perMessage(30), func(_ *testing.T, s *Messages, _ int) error {
		return second(s.MultiLast(NewFilter("S.>"), 0, 0, nil))
	}},
	{"newest of a device at an earlier time", constant(fewSteps), func(_ *testing.T, s *Messages, n int) error {
		return second(s.MultiLast(oneDevice(n-1), s.last-Seq(n/2), 1024, nil))
	}},
	{"too many newest", constant(8 * fewSteps), func(_ *testing.T, s *Messages, _ int) error {
		if _, err := s.MultiLast(NewFilter("S.>"), 0, 1024, nil); !errors.Is(err, ErrTooMany) {
			return fmt.Errorf("error %v", err)
		}
		return nil
	}},
	{"start time", constant(8 * fewSteps), func(_ *testing.T, s *Messages, n int) error {
		return second(s.SequenceFromTime(s.lastTime - int64(n/2)))
	}},
	{"purge a device", constant(fewSteps), func(_ *testing.T, s *Messages, n int) error {
		return second(s.Purge(Purge{Filter: oneDevice(n / 2)}))
	}},
	{"purge a device but one", constant(fewSteps), func(_ *testing.T, s *Messages, n int) error {
		return second(s.Purge(Purge{Filter: oneDevice(n / 3), Keep: 1}))
	}},
	{"purge a subject", constant(fewSteps), func(_ *testing.T, s *Messages, n int) error {
		return second(s.Purge(Purge{Filter: NewFilter(deviceSubject(n / 4)), Before: s.last}))
	}},
	{"purge the beginning of a region", constant(fewSteps), func(_ *testing.T, s *Messages, _ int) error {
		return second(s.Purge(Purge{Filter: NewFilter("S.r3.>"), Before: s.first + 100}))
	}},
	{"purge all but most", constant(fewSteps), func(_ *testing.T, s *Messages, _ int) error {
		return second(s.Purge(Purge{Filter: NewFilter("S.>"), Keep: s.msgs - 10}))
	}},
	{"purge a region", perMessage(50), func(_ *testing.T, s *Messages, _ int) error {
		return second(s.Purge(Purge{Filter: NewFilter("S.r3.>")}))
	}},
	{"one message for each subject", perMessage(400), func(_ *testing.T, s *Messages, _ int) error {
		return s.SetLimits(Limits{MaxMsgsPerSubject: 1})
	}},
}

// The cost of an operation follows its answer, at every size and with many removed messages.
// No piece between two calls of the function of Pace is long. SOAK=1 adds larger streams.
func TestCostFollowsTheAnswer(t *testing.T) {
	sizes := []int{10_000, 40_000}
	if os.Getenv("SOAK") != "" {
		sizes = []int{10_000, 100_000, 1_000_000}
	}
	for _, n := range sizes {
		for _, shape := range []struct{ history, rounds int }{{1, 1}, {1, 3}, {3, 4}} {
			t.Run(fmt.Sprintf("subjects=%d/history=%d/rounds=%d", n, shape.history, shape.rounds), func(t *testing.T) {
				s := devicesStream(t, n, shape.history, shape.rounds)
				paced := 0
				s.Pace(func(periods int) { paced += periods })
				for _, c := range costCases {
					before, begun := s.Steps(), time.Now()
					paced = 0
					if err := c.run(t, s, n); err != nil && !errors.Is(err, ErrNotFound) {
						t.Fatalf("%s: %v", c.name, err)
					}
					steps := int(s.Steps() - before)
					t.Logf("%-40s %10d steps %12v", c.name, steps, time.Since(begun))
					if most := c.most(n, shape.history); steps > most {
						t.Errorf("%s: %d steps, want at most %d", c.name, steps, most)
					}
					if paced < steps/paceSteps/2 {
						t.Errorf("%s: %d periods in %d steps", c.name, paced, steps)
					}
				}
			})
		}
	}
}

// devicesStream returns a stream whose n devices have sent a message in each round. After the first rounds,
// a third of the devices is silent, so removed messages lie between the others.
func devicesStream(t *testing.T, n, history, rounds int) *Messages {
	s := NewMemory(Options{Limits: Limits{MaxMsgsPerSubject: int64(history)}})
	for round := range rounds {
		for device := range n {
			if round >= history && device%3 == 0 {
				continue
			}
			if _, err := s.Append(&Message{Subject: []byte(deviceSubject(device)), Time: int64(s.last)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	return s
}

// A put that replaces the oldest of many messages of a subject does not scan the messages of the
// other subjects.
func TestCostOfALongHistory(t *testing.T) {
	const devices, history = 4000, 70
	s := devicesStream(t, devices, history, history+2)
	before := s.Steps()
	if _, err := s.Append(&Message{Subject: []byte(deviceSubject(1))}); err != nil {
		t.Fatal(err)
	}
	if steps := s.Steps() - before; steps > 2*history*stepsLink {
		t.Errorf("%d steps", steps)
	}
}

// The end of a schedule purges the only message of a subject.
func TestCostOfPurgingOneMessage(t *testing.T) {
	s := devicesStream(t, 4000, 1, 1)
	before := s.Steps()
	n, err := s.Purge(Purge{Filter: NewFilter(deviceSubject(2000))})
	if steps := s.Steps() - before; err != nil || n != 1 || steps > stepsRemove+stepsNode {
		t.Errorf("%d messages took %d steps, error %v", n, steps, err)
	}
}
