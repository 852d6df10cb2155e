package storedir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

const own, stream, record = "jetstream/catalog.a", "jetstream/A/streams/S/meta.inf", Imported + "/" + RecordName

func folderWith(t *testing.T, files ...string) string {
	t.Helper()
	dir, tree := t.TempDir(), fstest.MapFS{}
	for _, name := range files {
		tree[name] = &fstest.MapFile{Data: []byte("{}")}
	}
	if err := os.CopyFS(dir, tree); err != nil {
		t.Fatal(err)
	}
	return dir
}

// expect checks the folder with the data, and a text in the error. An empty text stands for no error.
func expect(t *testing.T, dir, temporary, data, text string) Contents {
	t.Helper()
	c, err := Find(dir, temporary)
	if c.Data != data || (err == nil) != (text == "") || (err != nil && !strings.Contains(err.Error(), text)) {
		t.Errorf("data in %s, error %v; want %s and %q", c.Data, err, data, text)
	}
	return c
}

func TestFind(t *testing.T) {
	check := func(data, text string, files ...string) {
		t.Helper()
		dir := folderWith(t, files...)
		expect(t, dir, "", filepath.Join(dir, data), text)
	}
	check(Native, "")
	check(Native, "", own, "jetstream/streams/1/messages/state.a", "jetstream/quarantine/streams/x")
	check(Native, "this folder has the streams of another server", stream, Importing+"/catalog.a")
	check(Native, "a restore or export into", Importing+"/catalog.a")
	check(Native, "nats-server has stored streams in", own, stream)
	check(Native, "", own, "jetstream/A/streams/.none")
	check(Native, "", "jetstream/A/streams/.none")
	check(Native, ErrForeign.Error(), "jetstream/$SYS/_js_/_meta_/peers.idx")
	check(Imported, "", record)
	check(Imported, "nats-server has changed its data", record, stream)
	check(Imported, "cannot tell", Imported+"/catalog.a", stream)
	check(Imported, "both", record, own)
	check(Native+"/"+Imported, "", Native+"/"+record, Native+"/"+Imported+"/streams/x")
}

func TestFindLooksAtTheTemporaryDirectory(t *testing.T) {
	// check expects the data in "state" or in "temporary".
	check := func(state, temporary []string, where, data, text string) {
		t.Helper()
		dirs := map[string]string{"state": folderWith(t, state...), "temporary": folderWith(t, temporary...)}
		c := expect(t, dirs["state"], dirs["temporary"], filepath.Join(dirs[where], data), text)
		if text == "" && c.Temporary != (where == "temporary") {
			t.Errorf("%+v", c)
		}
	}
	check(nil, nil, "state", Native, "")
	check([]string{own}, nil, "state", Native, "")
	check(nil, []string{own}, "temporary", Native, "")
	check(nil, []string{record}, "temporary", Imported, "")
	check(nil, []string{stream}, "temporary", Native, ErrForeign.Error())
	check(nil, []string{own, stream}, "temporary", Native, "nats-server has stored streams in")
	check([]string{own}, []string{own}, "state", Native, "has data of Peregrine too")
	check([]string{own}, []string{stream}, "temporary", Native, "nats-server has stored streams in")
	check([]string{record}, []string{stream}, "temporary", Native, "nats-server has changed its data")
	state, temporary := t.TempDir(), t.TempDir()
	if err := os.MkdirAll(filepath.Join(temporary, Native, "$G", "streams"), 0o700); err != nil {
		t.Fatal(err)
	}
	expect(t, state, temporary, filepath.Join(state, Native), "")
	expect(t, "", t.TempDir(), "", "no home directory")
}

func TestFindKeepsAVolumeInThePlaceOfTheTemporaryDirectory(t *testing.T) {
	for _, files := range [][]string{nil, {own}} {
		link := filepath.Join(t.TempDir(), "nats")
		if err := os.Symlink(folderWith(t, files...), link); err != nil {
			t.Fatal(err)
		}
		if c := expect(t, t.TempDir(), link, filepath.Join(link, Native), ""); c.Temporary {
			t.Errorf("%q would be moved", files)
		}
	}
}

// TestSurveyNeverChanges: the records in existing folders have these fingerprints.
func TestSurveyNeverChanges(t *testing.T) {
	folder := fstest.MapFS{}
	for _, name := range []string{"meta.inf", "msgs/1.blk", "msgs/index.db", "obs/c/meta.inf", "obs/c/o.dat"} {
		folder["A/streams/S/"+name] = &fstest.MapFile{Data: []byte(name)}
	}
	before := Survey(folder)
	if got := before["A > S"]; got != "5f4dc5ed79355500" {
		t.Errorf("the fingerprint is %s", got)
	}
	folder["A/streams/S/obs/c/o.dat"].Data[0]++
	if changed := Changed(before, Survey(folder)); len(changed) != 1 {
		t.Errorf("another position of a consumer changes %q", changed)
	}
}
