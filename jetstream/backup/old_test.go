package backup

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"

	"peregrine/jetstream/store"
)

// oldArchives were made by the servers that their names tell, all in the same way: 80
// messages in a stream that keeps 60, some deleted, one erased, and a consumer in the middle
// of its work.
func oldArchives(t testing.TB) map[string][]byte {
	t.Helper()
	names, _ := filepath.Glob("testdata/nats-server-*.s2")
	if len(names) != 2 {
		t.Fatal(names)
	}
	all := make(map[string][]byte)
	for _, name := range names {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		all[name] = b
	}
	return all
}

func TestOldArchives(t *testing.T) {
	for name, b := range oldArchives(t) {
		r, err := NewReader(bytes.NewReader(b))
		if err != nil {
			t.Fatal(name, err)
		}
		s := store.NewMemory(store.Options{})
		var m store.Message
		for err = r.Next(&m); err == nil; err = r.Next(&m) {
			i := int(m.Seq)
			header := ""
			if i%3 == 0 {
				header = fmt.Sprintf("NATS/1.0\r\nNumber: %d\r\n\r\n", i)
			}
			if string(m.Subject) != fmt.Sprint("a.", i%7) || string(m.Payload) != strings.Repeat(fmt.Sprint(i, " "), 5) ||
				string(m.Header) != header {
				t.Fatalf("%s: %+v", name, m)
			}
			if err := s.AppendAt(&m); err != nil {
				t.Fatal(err)
			}
		}
		if err != io.EOF {
			t.Fatal(name, err)
		}
		if err := s.RemoveSet(&r.Gone); err != nil {
			t.Fatal(name, err)
		}
		if err := s.Skip(store.Seq(r.State.LastSeq), 0); err != nil {
			t.Fatal(name, err)
		}
		first, last := s.Bounds()
		var deleted []store.Seq
		s.Deleted(func(first, last store.Seq) bool {
			for ; first <= last; first++ {
				deleted = append(deleted, first)
			}
			return true
		})
		if msgs, bytes := s.Held(); msgs != 54 || bytes != 3096 || first != 21 || last != 80 || fmt.Sprint(deleted) != "[30 31 32 50 51 80]" {
			t.Errorf("%s: %d messages of %d bytes, %d to %d without %v", name, msgs, bytes, first, last, deleted)
		}
		if len(r.Consumers) != 1 || r.Consumers[0].Config.Durable != "dur" {
			t.Fatalf("%s: %+v", name, r.Consumers)
		}
		st := r.Consumers[0].State
		if st.AckFloor != (Position{2, 22}) || st.Delivered != (Position{11, 34}) || len(st.Pending) != 8 || len(st.Redelivered) != 0 {
			t.Errorf("%s: %+v", name, st)
		}
	}
}

// A cut archive of an old server is refused, or has all messages: its end has no mark.
func TestCutOldArchives(t *testing.T) {
	for name, b := range oldArchives(t) {
		for n := 0; n < len(b); n += 7 {
			if err := readAll(b[:n]); !errors.Is(err, ErrArchive) && err != io.EOF {
				t.Fatalf("%s: %d of %d bytes: %v", name, n, len(b), err)
			}
		}
	}
}

func TestNamesThatLeaveTheFolder(t *testing.T) {
	f := func(name string, want error) {
		t.Helper()
		var b bytes.Buffer
		packed := s2.NewWriter(&b)
		w := tar.NewWriter(packed)
		if err := errors.Join(w.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeReg}), w.Close(), packed.Close()); err != nil {
			t.Fatal(err)
		}
		if err := readAll(b.Bytes()); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", name, err, want)
		}
	}
	f("meta.sum", io.EOF)
	f("msgs/1..blk", io.EOF)
	f("../meta.sum", ErrArchive)
	f("msgs/../../1.blk", ErrArchive)
	f(`..\meta.sum`, ErrArchive)
	f("/meta.sum", ErrArchive)
}
