package natsstore

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"
)

// Limits for the sizes of files, in bytes. nats-server's files are far smaller.
const (
	keyMax   = 1 << 10
	metaMax  = 16 << 20
	blockMax = 256 << 20 // also after decompression
	stateMax = 1 << 30   // an index, or the state of a consumer
)

// A Finding is something in the folder that the operator must know about.
type Finding struct {
	Path string // relative to the folder
	Text string
	Loss bool // data cannot be read
}

// A Folder is the folder "jetstream" of a nats-server.
type Folder struct {
	FS fs.FS
	// Secrets are the operator's encryption keys, present and previous.
	Secrets []string
	// Found receives the findings. It is called on the goroutine that reads a stream.
	Found func(Finding)
}

func (f *Folder) note(name, format string, args ...any) {
	f.Found(Finding{Path: name, Text: fmt.Sprintf(format, args...)})
}

func (f *Folder) loss(name, format string, args ...any) {
	f.Found(Finding{Path: name, Text: fmt.Sprintf(format, args...), Loss: true})
}

// Streams lists the streams of all accounts. It reads no file; see Stream.Open.
func (f *Folder) Streams() (list []*Stream, err error) {
	accounts, err := fs.ReadDir(f.FS, ".")
	if err != nil {
		return nil, err
	}
	for _, e := range accounts {
		account := e.Name()
		switch {
		case account == ".snap-staging" || account == "lost+found":
		case !f.isDir(".", e):
			f.unknown(account)
		default:
			f.expect(account, "streams", "__snapshots__", groupsFolder)
			list = append(list, f.streamsOf(account)...)
		}
	}
	return list, nil
}

func (f *Folder) streamsOf(account string) (list []*Stream) {
	dir := path.Join(account, "streams")
	for _, e := range f.list(dir) {
		name := path.Join(dir, e.Name())
		switch {
		case !f.isDir(dir, e):
			f.unknown(name)
		case strings.HasPrefix(e.Name(), "."):
			f.note(name, "the rest of a deleted stream is left out")
		default:
			list = append(list, &Stream{Account: account, Name: e.Name(), Dir: name, folder: f})
		}
	}
	return list
}

// isDir follows a symbolic link. A broken link counts as a folder, because it may stand for a disk
// that is not mounted; list then reports the loss.
func (f *Folder) isDir(dir string, e fs.DirEntry) bool {
	if e.Type()&fs.ModeSymlink == 0 {
		return e.IsDir()
	}
	name := path.Join(dir, e.Name())
	info, err := fs.Stat(f.FS, name)
	if err != nil {
		f.loss(name, "the link cannot be followed: %v", cause(err))
	}
	return err != nil || info.IsDir()
}

// list returns the entries of a folder, which need not exist.
func (f *Folder) list(dir string) []fs.DirEntry {
	info, err := fs.Stat(f.FS, dir)
	var entries []fs.DirEntry
	switch {
	case err != nil:
	case !info.IsDir():
		err = errors.New("it is not a folder")
	default:
		entries, err = fs.ReadDir(f.FS, dir)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.loss(dir, "cannot be listed: %v", cause(err))
	}
	return entries
}

// expect reports the entries of a folder that have none of the known names.
func (f *Folder) expect(dir string, known ...string) {
	for _, e := range f.list(dir) {
		if slices.Contains(known, e.Name()) {
			f.isDir(dir, e) // reports a broken link
		} else {
			f.unknown(path.Join(dir, e.Name()))
		}
	}
}

func (f *Folder) unknown(name string) {
	if strings.HasSuffix(name, ".tmp") || strings.HasSuffix(name, ".new") {
		f.note(name, "a file that nats-server did not finish is left out")
	} else {
		f.note(name, "unknown, and left out")
	}
}

// cause removes the path from an error, because the finding has it.
func cause(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

// read returns the content of a regular file of at most limit bytes. It uses the memory of buf.
func (f *Folder) read(name string, limit int64, buf []byte) ([]byte, error) {
	info, err := fs.Stat(f.FS, name)
	switch {
	case err != nil:
		return nil, cause(err)
	case !info.Mode().IsRegular(): // opening a pipe would wait
		return nil, errors.New("it is not a regular file")
	case info.Size() > limit:
		return nil, fmt.Errorf("it has %d bytes, the limit is %d", info.Size(), limit)
	}
	file, err := f.FS.Open(name)
	if err != nil {
		return nil, cause(err)
	}
	defer file.Close()
	if size := info.Size(); int64(cap(buf)) < size {
		buf = make([]byte, size, size+size/64) // the blocks of a stream have almost the same size
	}
	buf = buf[:info.Size()]
	if _, err = io.ReadFull(file, buf); err != nil {
		return nil, cause(err)
	}
	return buf, nil
}

// readKey returns the key in a key file, or nil if there is no such file.
func (f *Folder) readKey(name, account, context string) (*key, error) {
	file, err := f.read(name, keyMax, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var k *key
	if err == nil {
		k, err = openKey(f.Secrets, account, context, file)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path.Base(name), err)
	}
	return k, nil
}

// Meta is the configuration of a stream or consumer.
type Meta struct {
	Created time.Time // zero if the file does not have it
	// Config has the members of the configuration, as the JetStream API names them.
	Config map[string]json.RawMessage

	key *key
}

// readMeta reads the files meta.* in dir. sumName is the name for their checksum. proven means
// that a checksum or the decryption has shown that the content is intact.
func (f *Folder) readMeta(dir, account, context, sumName string) (m Meta, proven bool, err error) {
	file, err := f.read(path.Join(dir, "meta.inf"), metaMax, nil)
	if err != nil {
		return m, false, fmt.Errorf("meta.inf: %w", err)
	}
	if m.key, err = f.readKey(path.Join(dir, "meta.key"), account, context); err != nil {
		return m, false, err
	}
	text, err := m.key.open(file)
	if err == nil && (json.Unmarshal(text, &m.Config) != nil || m.Config == nil) {
		err = errors.New("it is not a JSON object")
	}
	if created := m.Config["Created"]; err == nil && created != nil && json.Unmarshal(created, &m.Created) != nil {
		err = errors.New("its time of creation is invalid")
	}
	if err != nil {
		return m, false, fmt.Errorf("meta.inf: %w", err)
	}
	// Members with capitals belong to the file, not to the configuration.
	delete(m.Config, "Created")
	delete(m.Config, "Name")
	sum, _ := f.read(path.Join(dir, "meta.sum"), keyMax, nil) // a missing sum proves nothing
	return m, m.key != nil || string(sum) == hex.EncodeToString(checksum(sumName, file)), nil
}
