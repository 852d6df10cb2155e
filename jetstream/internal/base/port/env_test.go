package port

import "testing"

// listeners is a place with subscribers to one subject.
type listeners struct {
	Namespace
	subject string
}

func (l listeners) Listening(subject string) bool { return subject == l.subject }

func TestAdvisoryWithoutSubscribersCostsNothing(t *testing.T) {
	built := 0
	content := func() any { built++; return built }
	env, namespace := new(Env), Namespace(listeners{subject: "heard"})
	if allocations := testing.AllocsPerRun(10, func() { env.Advise(namespace, "unheard", content) }); allocations != 0 || built != 0 {
		t.Errorf("%v allocations, and the content was built %d times", allocations, built)
	}
	if m := env.Advisory(namespace, "heard", content); m == nil || string(m.Payload) != "1" {
		t.Errorf("got %+v", m)
	}
}

type loopsCore struct {
	Core
	loops int
}

func (c loopsCore) Loops() int { return c.loops }

func TestLoopsForLinksGetNoSubjects(t *testing.T) {
	e := &Env{Core: loopsCore{loops: 7}, LinkLoops: 3}
	used := map[int]bool{}
	for i := range 100 {
		name := string(rune('0' + i))
		own := e.PullLoop(4, "orders", name)
		if e.LoopOf(name) > 3 || own > 3 || e.PullLoop(6, "orders", name) != own || e.PullLoop(i%4, "orders", name) != i%4 {
			t.Fatalf("%q: loop %d, and %d for pulls over links", name, e.LoopOf(name), own)
		}
		used[own] = true
	}
	if len(used) != 4 {
		t.Errorf("consumers use the loops %v", used)
	}
}
