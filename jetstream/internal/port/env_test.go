package port

import "testing"

// listeners is a place with subscribers to one subject.
type listeners struct {
	Place
	subject string
}

func (l listeners) Listening(subject string) bool { return subject == l.subject }

func TestAdvisoryWithoutSubscribersCostsNothing(t *testing.T) {
	built := 0
	content := func() any { built++; return built }
	env, place := new(Env), Place(listeners{subject: "heard"})
	if allocations := testing.AllocsPerRun(10, func() { env.Advise(place, "unheard", content) }); allocations != 0 || built != 0 {
		t.Errorf("%v allocations, and the content was built %d times", allocations, built)
	}
	if m := env.Advisory(place, "heard", content); m == nil || string(m.Payload) != "1" {
		t.Errorf("got %+v", m)
	}
}
