package bootstrap

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"testing"

	"peregrine/internal/seams/peers"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/raft"
)

func mustOpen(t *testing.T, disk vfs.FS, fresh bool) *File {
	t.Helper()
	f, err := Open(disk, fresh, rand.Uint64)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func joinNine(id *Identity) { id.Cluster, id.InitialVoters = 9, []peers.ServerID{id.Server} }

func TestOpenCountsStartsAndRenewsLostDirectories(t *testing.T) {
	disk := simfs.NewMem()
	first, err := mustOpen(t, disk, true).Update(joinNine)
	if err != nil || first.Start != 1 || !first.Server.Valid() {
		t.Fatal(first, err)
	}
	if id := mustOpen(t, disk, false).Identity(); id.Server != first.Server || id.Start != 2 || id.Cluster != 9 {
		t.Fatalf("after a restart: %+v", id)
	}
	if id := mustOpen(t, disk, true).Identity(); id.Server == first.Server || id.Cluster != 9 {
		t.Fatalf("without a catalog: %+v", id)
	}
}

func TestCrashLeavesTheOldOrTheNewIdentity(t *testing.T) {
	mem := simfs.NewMem()
	old := mustOpen(t, mem, true).Identity()
	crashes := uint64(0)
	check := func() error {
		crashes++
		disk := mem.Clone().Crash(rand.New(rand.NewPCG(crashes, 0)), simfs.CrashOptions{})
		if id, err := Read(disk); err != nil || id.Server != old.Server {
			t.Errorf("crash %d: %+v, %v", crashes, id, err)
		}
		return nil
	}
	f := mustOpen(t, simfs.NewFaulty(mem, func(simfs.Call) simfs.Fault { return simfs.Fault{Crash: true, After: check} }), false)
	if _, err := f.Update(joinNine); err != nil || crashes < 10 {
		t.Fatal(crashes, err)
	}
	if id, err := Read(mem.Crash(rand.New(rand.NewPCG(0, 0)), simfs.CrashOptions{})); err != nil || id.Cluster != 9 {
		t.Fatal(id, err)
	}
}

func TestDamage(t *testing.T) {
	disk := simfs.NewMem()
	want := mustOpen(t, disk, true).Identity()
	write := func(name string, at int, value byte) {
		b := encode(&want)
		b[at] = value
		if err := vfs.WriteFile(disk, name, b); err != nil {
			t.Fatal(err)
		}
	}
	write(fileNames[0], 20, 0)
	if id, err := Read(disk); err != nil || id.Server != want.Server {
		t.Fatalf("one damaged copy: %+v, %v", id, err)
	}
	write(fileNames[1], 20, 0)
	if _, err := Open(disk, false, rand.Uint64); !errors.Is(err, ErrDamaged) {
		t.Fatalf("two damaged copies: %v", err)
	}
	write(fileNames[1], 4, fileVersion+1)
	if _, err := Read(disk); !errors.Is(err, ErrVersion) {
		t.Fatalf("a later version: %v", err)
	}
}

const savedIdentity = `{"serial":7,"server":11,"start":3,"cluster":5,"founders":[12,11],"generation":2,"known":{"12":{"Start":4,` +
	`"Run":8,"Position":99}}}`

func TestVersionOneStaysReadable(t *testing.T) {
	want := Identity{Serial: 7, Server: 11, Start: 3, Cluster: 5, InitialVoters: []peers.ServerID{12, 11}, Generation: 2,
		Known: map[peers.ServerID]raft.Known{12: {Start: 4, Run: 8, Position: 99}}}
	b := encode(&want)
	if id, err := decode(b); err != nil || !reflect.DeepEqual(id, want) ||
		string(b[:6])+string(b[headBytes:]) != "PGID\x01\x00"+savedIdentity {
		t.Fatalf("%q: %+v, %v", b, id, err)
	}
}
