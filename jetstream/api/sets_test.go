package api

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/sublist"
)

func randomPattern(r *rand.Rand) string {
	tokens := make([]string, 1+r.IntN(4))
	for i := range tokens {
		tokens[i] = []string{"a", "b", "c", "*", "*x"}[r.IntN(5)]
	}
	if r.IntN(4) == 0 {
		tokens = append(tokens, ">")
	}
	return strings.Join(tokens, ".")
}

// TestSubjects compares with one look at each pattern.
func TestSubjects(t *testing.T) {
	r := seeds.Rand(t, 1)
	var index Subjects[int]
	patterns := map[int]string{}
	for i := range 20000 {
		if owner := r.IntN(40); r.IntN(3) == 0 && patterns[owner] != "" {
			index.Remove(patterns[owner], owner)
			delete(patterns, owner)
		} else if patterns[owner] == "" {
			patterns[owner] = randomPattern(r)
			index.Insert(patterns[owner], owner)
		}
		p, except := randomPattern(r), r.IntN(40)
		want := false
		for owner, other := range patterns {
			want = want || (owner != except && sublist.SubjectsCollide(p, other))
		}
		if got := index.Collides(p, except); got != want {
			t.Fatalf("step %d: %s collides with %v without %d: %v, not %v", i, p, patterns, except, got, want)
		}
	}
	for owner, p := range patterns {
		index.Remove(p, owner)
	}
	if len(index.root.next) != 0 {
		t.Error("an empty index has nodes")
	}
}

func TestFirstOverlap(t *testing.T) {
	r := seeds.Rand(t, 2)
	for range 5000 {
		list := make([]string, r.IntN(6))
		for i := range list {
			list[i] = randomPattern(r)
		}
		first, with := -1, -1
	search:
		for i := range list {
			for j := i + 1; j < len(list); j++ {
				if sublist.SubjectsCollide(list[i], list[j]) {
					first, with = i, j
					break search
				}
			}
		}
		if i, j := firstOverlap(list); i != first || j != with {
			t.Fatalf("%v: %d %d, not %d %d", list, i, j, first, with)
		}
		covered := false
		for i, p := range list {
			covered = covered || within(p, i, list)
		}
		if got := anyWithin(list); got != covered {
			t.Fatalf("%v: one covers another: %v, not %v", list, got, covered)
		}
	}
}

// TestLargeConfigurations uses the longest lists that fit into a request of a megabyte. A check in
// quadratic time would take minutes.
func TestLargeConfigurations(t *testing.T) {
	many := func(pattern string, n int) []string {
		list := make([]string, n)
		for i := range list {
			list[i] = fmt.Sprintf(pattern, i)
		}
		return list
	}
	rules := Rules{Server: serverLimits(1e9), Account: map[string]AccountLimits{"": unlimitedAccount}, Streams: &StreamSet{}}
	var sources []*StreamSource
	for _, f := range many("s.%d", 20000) {
		sources = append(sources, &StreamSource{Name: "S", FilterSubject: f})
	}
	crossed := append(many("a%d.*", 10000), many("*.b%d", 10000)...)
	start := time.Now()
	for what, c := range map[string]struct {
		config StreamConfig
		want   string
	}{
		"subjects": {StreamConfig{Name: "S", Subjects: many("a.%d.x", 50000)}, ""},
		"crossed":  {StreamConfig{Name: "S", Subjects: crossed, NoAck: true}, `subject "a0.*" overlaps with "*.b0"`},
		"apart": {StreamConfig{Name: "S", Subjects: append(many("a%d.x", 10000), many("*.b%d", 10000)...), NoAck: true},
			"subjects have too many wildcards to be compared"},
		"sources": {StreamConfig{Name: "S", Subjects: many("t.%d", 20000), Sources: sources}, ""},
	} {
		got := ""
		if err := rules.CheckStream(&c.config, false); err != nil {
			got = err.Description
		}
		if got != c.want {
			t.Errorf("%s: %q, not %q", what, got, c.want)
		}
	}
	consumer := ConsumerConfig{FilterSubjects: crossed}
	stream := StreamConfig{Name: "S", Replicas: 1}
	if err := rules.CheckConsumer(&stream, &consumer, false); err == nil || err.Code != ErrConsumerOverlappingSubjectFilters {
		t.Error(err)
	}
	if took := time.Since(start); took > time.Minute {
		t.Errorf("it took %v", took)
	}
}

// A sum that stops at the largest number must not fit into a limit of that number.
func TestFullAccountWithTheLargestLimit(t *testing.T) {
	r := &Rules{}
	r.Server.MaxStorage = math.MaxInt64
	limits, c := &AccountLimits{MaxStorage: math.MaxInt64}, &StreamConfig{Storage: StorageFile, Replicas: 3}
	if err := r.checkRoom(limits, "", c, 1, math.MaxInt64-3); err != nil {
		t.Errorf("the last three bytes: %v", err)
	}
	if err := r.checkRoom(limits, "", c, 1, math.MaxInt64-2); err == nil {
		t.Error("three bytes fit into two")
	}
}

func TestStreamSetReserved(t *testing.T) {
	s := &StreamSet{}
	check := func(storage Storage, replicas int, except string, streams int, bytes int64) {
		t.Helper()
		if n, b := s.Reserved(storage, replicas, except); n != streams || b != bytes {
			t.Errorf("%d streams with %d bytes, not %d with %d", n, b, streams, bytes)
		}
	}
	put := func(name string, storage Storage, replicas int, bytes int64) {
		s.Put(&StreamConfig{Name: name, Storage: storage, Replicas: replicas, MaxBytes: bytes}, time.Time{}, "")
	}
	put("A", StorageFile, 1, 100)
	put("B", StorageFile, 3, 10)
	put("C", StorageMemory, 1, 1000)
	put("D", StorageFile, 1, -1)
	check(StorageFile, 0, "", 4, 130)
	check(StorageFile, 0, "B", 3, 100)
	check(StorageFile, 1, "", 3, 100)
	check(StorageFile, 3, "B", 0, 0)
	check(StorageMemory, 0, "X", 4, 1000)
	put("A", StorageFile, 1, math.MaxInt64)
	put("D", StorageFile, 1, math.MaxInt64)
	check(StorageFile, 0, "", 4, math.MaxInt64)
	check(StorageFile, 0, "A", 3, math.MaxInt64)
	put("D", StorageFile, 1, 5)
	check(StorageFile, 0, "A", 3, 35)
	s.Remove("D")
	s.Remove("nothing")
	check(StorageFile, 0, "A", 2, 30)
	if names := s.Names(); !slices.Equal(names, []string{"A", "B", "C"}) {
		t.Error(names)
	}
}

// TestTiers has limits for streams with one and with three replicas, and none for others.
func TestTiers(t *testing.T) {
	one, three := unlimitedAccount, unlimitedAccount
	one.MaxStorage, three.MaxStorage, three.MaxStreams = 100, 50, 1
	s := &StreamSet{}
	rules := Rules{Server: serverLimits(1e9), Account: map[string]AccountLimits{"R1": one, "R3": three}, Streams: s}
	rules.Server.Clustered = true
	create := func(name string, replicas int, bytes int64, want Code) {
		t.Helper()
		c, _, err := rules.CreateStream(name, &StreamConfigRequest{Name: name, Replicas: replicas, MaxBytes: bytes})
		if err == nil && want == 0 {
			s.Put(c, time.Time{}, "")
		} else if err == nil || err.Code != want {
			t.Errorf("%s: %v, not %d", name, err, want)
		}
	}
	create("A", 1, 101, ErrStorageResourcesExceeded)
	create("A", 1, 90, 0)
	create("B", 1, 11, ErrStorageResourcesExceeded)
	create("B", 3, 51, ErrStorageResourcesExceeded)
	create("B", 3, 50, 0) // each replica has its own limit
	create("C", 3, 0, ErrMaximumStreamsLimit)
	create("C", 5, 0, ErrNoLimits)
}

func TestOffline(t *testing.T) {
	s := &StreamSet{}
	rules := Rules{Server: serverLimits(1e9), Account: map[string]AccountLimits{"": unlimitedAccount}, Streams: s}
	s.Put(&StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 1}, time.Unix(7, 0), "too new")
	if _, err := rules.UpdateStream("S", &StreamConfigRequest{Name: "S"}); err == nil ||
		err.Description != "stream is offline: too new" {
		t.Error(err)
	}
	s.Put(s.Stream("S"), time.Unix(7, 0), "")
	s.ConsumerSet("S").Put(&ConsumerConfig{Name: "c"}, "too new as well")
	ask := func(target Target, identity string) *Error {
		_, err := rules.CreateConsumer(target, &CreateConsumerRequest{Stream: "S", Config: ConsumerConfig{Sourcing: true}}, identity)
		return err
	}
	if err := ask(Target{Stream: "S", Consumer: "c"}, ""); err == nil || err.Description != "consumer is offline: too new as well" {
		t.Error(err)
	}
	if err := ask(Target{Stream: "S", Consumer: "d"}, StreamIdentity(time.Unix(7, 0))); err != nil {
		t.Error(err)
	}
	if err := ask(Target{Stream: "S", Consumer: "d"}, StreamIdentity(time.Unix(8, 0))); err == nil ||
		err.Code != ErrConsumerStreamIdentityMismatch {
		t.Error(err)
	}
}
