package directory

import (
	"math"
	"testing"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
)

type namedNamespace struct{ port.Namespace }

func (namedNamespace) Name() string { return "A" }

func TestLimitsInACluster(t *testing.T) {
	d := New("", nil)
	d.SetCapacity(Capacity{MaxStorage: math.MaxInt64})
	a := d.NewAccount(namedNamespace{})
	meter := func(replicas int, bytes uint64) *Meter {
		s := &Stream{Account: a}
		s.SetConfig(&api.StreamConfig{Replicas: replicas, Storage: api.StorageFile})
		m := NewMeter(s, 0)
		m.Set(bytes, 0)
		return &m
	}
	one, two, three := meter(1, 10), meter(2, 0), meter(3, 100)
	a.SetRemoteUsage(Usage{Tiers: [api.MaxReplicas]Tier{{Storage: 20}, {}, {Storage: 200, Memory: 999}}})
	if u := a.LocalUsage(); u.Tiers[0].Storage != 10 || u.Tiers[2].Storage != 100 {
		t.Fatalf("local usage %+v", u)
	}
	largest := func(m *Meter, bytes uint64) {
		t.Helper()
		if fits, more := m.Admit(bytes), m.Admit(bytes+1); fits != nil || more == nil {
			t.Errorf("%d bytes: %v; one more: %v", bytes, fits, more)
		}
	}
	a.SetLimits(&Limits{MaxStorage: 360})
	largest(one, 30)
	largest(three, 10)

	a.SetLimits(&Limits{Tiers: map[string]api.AccountLimits{"R1": {MaxStorage: 35}, "R3": {MaxStorage: 150}}})
	largest(one, 5)
	largest(three, 50)
	if two.Admit(0) == nil {
		t.Error("a stream without a tier takes messages")
	}
	a.SetLimits(&Limits{Tiers: map[string]api.AccountLimits{"R3": {MaxStorage: math.MaxInt64}}})
	if err := three.Admit(1); err != nil {
		t.Errorf("the largest limit: %v", err)
	}
}
