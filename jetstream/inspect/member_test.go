package inspect

import (
	"archive/zip"
	"bytes"
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/internal/control/bootstrap"
	"peregrine/jetstream/store"
)

// The directory of a cluster's member has two replicas in files and one in memory.
func TestMember(t *testing.T) {
	archive, err := zip.OpenReader("../engine/testdata/v2.zip")
	must(t, err)
	defer archive.Close()
	disk, segment, at := simfs.NewMem(), "", 0
	for _, f := range archive.File {
		data, err := fs.ReadFile(archive, f.Name)
		must(t, err)
		must(t, disk.MkdirAll(path.Dir(f.Name)))
		must(t, vfs.WriteFile(disk, f.Name, data))
		if i := bytes.Index(data, []byte("id-")); i >= 0 && strings.HasPrefix(f.Name, "log/") {
			segment, at = f.Name, i
		}
	}
	_, err = bootstrap.Open(disk, false, func() uint64 { return 7 })
	must(t, err)
	r := check(t, disk, Options{})
	if o := r.Opened; r.Severity() > store.Note || o.Replicas != 3 || o.Consumers < 3 || o.Messages < 6 {
		t.Fatalf("%+v, findings %+v", o, r.Findings)
	}
	must(t, disk.FlipBit(segment, int64(at)*8))
	r = check(t, disk, Options{})
	if !slices.ContainsFunc(r.Findings, func(f Finding) bool { return strings.Contains(f.Text, "cannot take part in its group") }) {
		t.Fatalf("after damage of the log: %+v", r.Findings)
	}
	must(t, disk.FlipBit("identity.a", 100))
	must(t, disk.FlipBit("identity.b", 100))
	if r = check(t, disk, Options{}); !slices.ContainsFunc(r.Findings,
		func(f Finding) bool { return f.Text == bootstrap.ErrDamaged.Error() }) {
		t.Fatalf("after damage of the identity: %+v", r.Findings)
	}
}
