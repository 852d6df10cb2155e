package assignment

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"peregrine/internal/seams/peers"
)

// saved has one record of each kind in version 1.
var saved = []Change{
	{"head", []byte("\x01" + `{"revision":7,"last_id":27}`)},
	{"server.3", []byte("\x01" + `{"replica":50331649,"name":"n1","joined":1,"former":[2],"tags":["az:1"],"max_memory":10,"max_storage":20}`)},
	{"stream.1a",
		[]byte("\x01" + `{"id":26,"account":"A","created":"2026-01-02T03:04:05Z","config":{"name":"S","subjects":["s"],"num_replicas":2},` +
			`"revision":2,"group":26,"members":[{"replica":50331648},{"replica":67108865,"start":4}],"founders":[50331648,67108864],` +
			`"generation":1}`)},
	{"deleted.1b", []byte("\x01" + `{"id":27,"servers":[3]}`)},
}

func mustDecode(t *testing.T, changes ...Change) Delta {
	t.Helper()
	d, err := Decode(changes)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func edited(c Change, from, to string) Change {
	return Change{c.Key, []byte(strings.Replace(string(c.Value), from, to, 1))}
}

func TestVersionOneStaysReadable(t *testing.T) {
	d := mustDecode(t, saved...)
	s, server := d.Streams[26], d.Servers[3]
	if m, _ := s.On(4); *d.Head != (Head{Revision: 7, LastID: 27}) || s.Name() != "S" || s.Created.Year() != 2026 || m.Start != 4 ||
		m.Replica.Generation() != 1 ||
		s.Unsupported != "" || server.MaxStorage != 20 || server.Former[0] != 2 || d.Tombstones[27].Servers[0] != 3 {
		t.Fatalf("%+v %+v %+v", d, s, server)
	}
	again := mustDecode(t, d.Head.Put(), server.Put(), s.Put(), d.Tombstones[27].Put())
	again.Streams[26].Config = s.Config // its unset options are written with their defaults
	if !reflect.DeepEqual(again, d) {
		t.Fatalf("%+v differs from %+v", again, d)
	}
}

func TestRecordsOfLaterPrograms(t *testing.T) {
	if s := mustDecode(t, edited(saved[2], `"id"`, `"hint":1,"id"`), Change{"other.1", []byte("?")}).Streams[26]; s.Unsupported != "" {
		t.Errorf("an unknown member: %s", s.Unsupported)
	}
	for _, c := range []Change{edited(saved[2], "\x01", "\x02"), edited(saved[2], `"name"`, `"new":1,"name"`)} {
		if s := mustDecode(t, c).Streams[26]; s.Unsupported == "" || s.Name() != "S" {
			t.Errorf("%q: %+v", c.Value, s)
		}
	}
}

func TestMalformedRecordsAreLeftOut(t *testing.T) {
	for _, c := range []Change{
		edited(saved[3], "\x01", "\x02"), edited(saved[3], "27", "26"), edited(saved[2], "67108865", "50331649"),
		edited(saved[2], `"group":26,`, ""), edited(saved[2], `"config"`, `"x"`), {"server.x", saved[1].Value}, {"stream.1a", []byte{}},
		{"stream.1a", make([]byte, ValueBytesMax+1)},
	} {
		if d, err := Decode([]Change{c, saved[0]}); !errors.Is(err, ErrMalformed) || d.Head == nil ||
			len(d.Streams)+len(d.Servers)+len(d.Tombstones) > 0 {
			t.Errorf("%.200q: %+v, %v", c.Value, d, err)
		}
	}
}

func TestNamePassesToAnotherStream(t *testing.T) {
	v := NewView(3)
	v.Apply(mustDecode(t, saved...))
	clear(v.All()) // the result belongs to the caller
	if !slices.Contains(v.All(), v.ByID(26)) {
		t.Fatal("a caller has changed the list of all streams")
	}
	next := v.ByID(26).Clone()
	next.ID = 28
	content := mustDecode(t, next.Put())
	v.Complete(&content)
	v.Apply(content)
	if s := v.Stream("A", []byte("S")); s == nil || s.ID != 28 || !slices.Equal(v.All(), []*Stream{s}) ||
		len(v.Servers())+len(v.Tombstones()) != 0 {
		t.Fatalf("%+v of %d streams", s, len(v.All()))
	}
	name := []byte("S")
	if n := testing.AllocsPerRun(10, func() { v.Stream("A", name) }); n != 0 {
		t.Errorf("a lookup allocates %v times", n)
	}
}

func TestLaterLeadershipWins(t *testing.T) {
	v := NewView(3)
	v.Apply(mustDecode(t, saved...))
	v.SetUp(4, true)
	want := func(leader peers.ServerID) {
		t.Helper()
		if got := v.Leader(26); got != leader {
			t.Fatalf("leader %d, want %d", got, leader)
		}
	}
	v.SetLeader(26, 4, 26, 5)
	v.SetLeader(26, 3, 26, 4)
	v.SetFollower(26, 3, false)
	want(4)
	v.SetUp(4, false)
	want(0)
	v.SetLeader(26, 3, 30, 2) // the group was bootstrapped anew
	want(3)
	v.SetIdle(3)
	want(0)
}

func FuzzDecode(f *testing.F) {
	for _, c := range saved {
		f.Add(c.Key, c.Value)
	}
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		d, _ := Decode([]Change{{key, value}})
		v := NewView(3)
		v.Apply(d)
		for _, s := range v.All() {
			if v.Stream(s.Account, []byte(s.Name())) != s || len(s.Assigned) == 0 {
				t.Fatalf("%+v", s)
			}
		}
	})
}
