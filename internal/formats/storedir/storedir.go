package storedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Names in a store_dir.
const (
	Native     = "jetstream"
	Importing  = "jetstream.importing"
	Imported   = "jetstream.peregrine"
	RecordName = "imported.json" // in Imported
)

// ErrForeign means that a store_dir has data of nats-server that were not imported.
var ErrForeign = errors.New("this folder has the streams of another server, nats-server, in its own format; nothing was changed")

// Contents tells what a store_dir has.
type Contents struct {
	// Dir is the store_dir, and Data is the folder in it that Peregrine uses. They need not exist.
	Dir, Data string
	// Own means that the folder Native has Peregrine's data. Imported means that Data comes from an import.
	Own, Imported bool
	// Foreign means that the folder Native has accounts or raft groups of nats-server.
	Foreign bool
	// Temporary means that the system may delete Dir, so a server must move Data before it starts. Only Find sets it.
	Temporary bool

	occupied bool // Foreign, and not only by the empty folders that every start of nats-server leaves
}

// Look examines a store_dir, which need not exist.
func Look(dir string) (c Contents, err error) {
	native := filepath.Join(dir, Native)
	c = Contents{Data: native, Own: hasCatalog(native), Dir: dir}
	for _, data := range []string{filepath.Join(native, Imported), filepath.Join(dir, Imported)} {
		if exists(data) {
			c.Data = data
			c.Imported = true
		}
	}
	entries, err := os.ReadDir(native)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	for _, e := range entries {
		if Ours(e.Name()) || (c.Own && e.Name() == "quarantine") {
			continue
		}
		for _, kind := range []string{"_js_", "streams"} {
			if folder := filepath.Join(native, e.Name(), kind); exists(folder) {
				c.Foreign = true
				c.occupied = c.occupied || mayHaveData(folder)
			}
		}
	}
	return c, err
}

// mayHaveData reports whether a folder of nats-server is unreadable, or has a stream or raft group. Their names have no dots.
func mayHaveData(folder string) bool {
	entries, err := os.ReadDir(folder)
	return err != nil || slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), ".") })
}

// Ours reports whether an import has made the entry of this name in the folder Native.
func Ours(name string) bool { return name == Importing || strings.HasPrefix(name, Imported) }

func hasCatalog(dir string) bool {
	return exists(filepath.Join(dir, "catalog.a")) || exists(filepath.Join(dir, "catalog.b"))
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// check returns the reason why no server can start with these contents. Errors: ErrForeign and others.
func (c *Contents) check() error {
	native := filepath.Join(c.Dir, Native)
	switch {
	case c.Own && c.Imported:
		return fmt.Errorf("both %s and %s have data of Peregrine: move one of them away", native, c.Data)
	case c.Foreign && c.ours():
		return c.checkBeside(native)
	case c.occupied:
		return fmt.Errorf("%w. Stop nats-server and convert them with `peregrine store import -c FILE`, where FILE is the server's "+
			"configuration, or with `peregrine store import %s`. The files of nats-server stay as they are (docs/migrating.md)", ErrForeign, c.Dir)
	case !c.ours() && exists(filepath.Join(c.Dir, Importing)):
		return fmt.Errorf("a restore or export into %s has not ended: run it again, or remove %s to start without data", c.Dir,
			filepath.Join(c.Dir, Importing))
	}
	return nil
}

// ours reports whether Data has data of Peregrine.
func (c *Contents) ours() bool { return c.Own || c.Imported }

// checkBeside returns an error if nats-server has streams or changes in its folder native that Data lacks.
func (c *Contents) checkBeside(native string) error {
	if c.Imported {
		return c.outdated(native)
	}
	if streams := Survey(os.DirFS(native)); len(streams) > 0 {
		return fmt.Errorf("nats-server has stored streams in %s, which Peregrine would not serve: %s. Move the folders of their accounts "+
			"to another store_dir, where you can import them, or remove them (docs/migrating.md)",
			native, listNames(slices.Sorted(maps.Keys(streams))))
	}
	return nil
}

// A Record describes an import.
type Record struct {
	Time time.Time `json:"time"`
	// Streams is the Survey of nats-server's folder at that time.
	Streams map[string]string `json:"streams"`
}

// Outdated returns an error if nats-server has changed its folder since the import.
func (c *Contents) Outdated() error { return c.outdated(filepath.Join(c.Dir, Native)) }

func (c *Contents) outdated(native string) error {
	const waysOut = "`peregrine store import --again` takes the data of nats-server instead of Peregrine's; " +
		"to keep Peregrine's, move the files of nats-server away (docs/migrating.md)"
	name := filepath.Join(c.Data, RecordName)
	var r Record
	text, err := os.ReadFile(name)
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return fmt.Errorf("cannot tell whether nats-server has used %s since the import: %s: %v. %s", native, name, err, waysOut)
	}
	changed := Changed(r.Streams, Survey(os.DirFS(native)))
	if len(changed) == 0 {
		return nil
	}
	return fmt.Errorf("nats-server has changed its data in %s since the import of %s, and Peregrine does not have these changes: %s. %s",
		native, r.Time.UTC().Format(time.RFC3339), listNames(changed), waysOut)
}

// Changed returns the sorted names of the streams that differ between two surveys.
func Changed(before, now map[string]string) (names []string) {
	all := maps.Clone(now)
	maps.Copy(all, before)
	for name := range all {
		if before[name] != now[name] {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func listNames(names []string) string {
	const shown = 5
	text := fmt.Sprintf("%q", names[:min(len(names), shown)])
	text = strings.ReplaceAll(text[1:len(text)-1], `" "`, `", "`)
	if len(names) > shown {
		text += fmt.Sprintf(" and %d more", len(names)-shown)
	}
	return text
}

// Survey returns a fingerprint for each stream in the folder of a nats-server, by "account > stream". It
// covers the sizes of the blocks, which grow with each message and each deletion, and the configurations
// and positions. It does not cover times of files, so a copy of the folder has the same fingerprints.
// Records in existing folders depend on this function, so its result must not change.
func Survey(folder fs.FS) map[string]string {
	streams := map[string]string{}
	for _, account := range list(folder, ".") {
		if Ours(account) {
			continue
		}
		for _, stream := range list(folder, path.Join(account, "streams")) {
			dir := path.Join(account, "streams", stream)
			if _, err := fs.Stat(folder, path.Join(dir, "meta.inf")); err == nil && !strings.HasPrefix(stream, ".") {
				streams[strings.ToValidUTF8(account+" > "+stream, "?")] = fingerprint(folder, dir)
			}
		}
	}
	return streams
}

func fingerprint(folder fs.FS, dir string) string {
	h := fnv.New64a()
	add := func(name string, content bool) {
		info, err := fs.Stat(folder, path.Join(dir, name))
		if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
			return
		}
		fmt.Fprintf(h, "%s %d\n", name, info.Size())
		if !content {
			return
		}
		if f, err := folder.Open(path.Join(dir, name)); err == nil {
			_, _ = io.CopyN(h, f, 4096) // an error changes the fingerprint
			f.Close()
		}
	}
	add("meta.inf", true)
	for _, name := range list(folder, path.Join(dir, "msgs")) {
		if strings.HasSuffix(name, ".blk") {
			add(path.Join("msgs", name), false)
		}
	}
	for _, consumer := range list(folder, path.Join(dir, "obs")) {
		add(path.Join("obs", consumer, "meta.inf"), true)
		add(path.Join("obs", consumer, "o.dat"), true)
	}
	return fmt.Sprintf("%016x", h.Sum64())
}

// list returns the sorted names in a folder, or none if it is not a readable folder.
func list(folder fs.FS, dir string) (names []string) {
	if info, err := fs.Stat(folder, dir); err != nil || !info.IsDir() {
		return nil
	}
	entries, _ := fs.ReadDir(folder, dir)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}
