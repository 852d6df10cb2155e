package budget

import (
	"slices"
	"testing"

	"peregrine/internal/base/memory"
)

func TestStateIsWarnedOfAndThenRefused(t *testing.T) {
	const mib = 1 << 20
	b := New(72*mib, 1, func() {})
	var told []Status
	b.Watch(func(s Status) { told = append(told, s) })
	f := func(kind Kinds, bytes int64, near bool, refused Kinds) {
		t.Helper()
		b.Keep(kind, bytes)
		if last := told[len(told)-1]; last.Near != near || last.Refused != refused || b.Refused() != refused {
			t.Fatalf("%+v, want near %v and refused %q", last, near, refused)
		}
	}
	f(Subjects, 31*mib, false, 0)
	f(Subjects, 1*mib, true, 0)
	f(Subjects, 8*mib, true, Subjects)
	if b.Left() != 32*mib {
		t.Errorf("%d bytes are left for caches", b.Left())
	}
	f(Consumers, 2*mib, true, Subjects) // each kind has a sixteenth
	f(Consumers, 1*mib, true, Subjects|Consumers)
	f(Consumers, -3*mib, true, Subjects)
	f(Subjects, -1*mib, true, Subjects)
	f(Subjects, -1*mib, true, 0)
	f(Subjects, -9*mib, true, 0)
	f(Subjects, -2*mib, false, 0)

	b.Hold(20 * mib)
	f(IDs, 0, true, Subjects)
	b.Resize(200 * mib)
	f(IDs, 0, false, 0)
	if len(slices.Compact(slices.Clone(told))) != len(told) {
		t.Errorf("a status was repeated: %+v", told)
	}
}

func TestExplicitMemoryStoreEndsWithTheHeap(t *testing.T) {
	b := Within(memory.New(72<<20, true), 1, func() {})
	b.Pool(memory.MemoryStreams).Exempt(true)
	b.Hold(60 << 20)
	if b.Refused() != 0 {
		t.Errorf("%v are refused although they fit", b.Refused())
	}
	b.Hold(6 << 20)
	if s := b.Status(); s.Refused != Messages || s.Overfull {
		t.Errorf("status %+v", s)
	}
}

func TestShardsWakeWhenOutboundQueuesShrink(t *testing.T) {
	wakes := 0
	b := Within(memory.New(72<<20, true), 2, func() { wakes++ })
	b.Pool(memory.Connections).Add(40 << 20)
	b.Pool(memory.Outbound).Set(30 << 20)
	if !b.OutboundFull() {
		t.Error("consumers and gets do not wait")
	}
	wakes = 0
	b.Pool(memory.Outbound).Set(10 << 20)
	if b.OutboundFull() || wakes == 0 {
		t.Errorf("full: %v, after %d wake-ups", b.OutboundFull(), wakes)
	}
}
