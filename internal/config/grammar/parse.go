package grammar

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// Limits bound the memory that a file can use. Zero fields stand for the defaults.
type Limits struct {
	Bytes    int // of one file; default BytesMax
	Depth    int // of nested maps and lists; default 1000
	Values   int // added by references to the values of the files; default 4,194,304
	Includes int // of nested includes; default 64
}

// BytesMax is the size limit of a file in bytes.
const BytesMax = 512 << 20

func (l *Limits) complete() {
	for _, f := range []struct {
		v    *int
		deft int
	}{{&l.Bytes, BytesMax}, {&l.Depth, 1000}, {&l.Values, 4 << 20}, {&l.Includes, 64}} {
		if *f.v == 0 {
			*f.v = f.deft
		}
	}
}

// Options give a parse its files and variables. The zero value uses those of the machine.
type Options struct {
	// ReadFile returns the content of a file, or its first bytes if it is larger
	// than Limits.Bytes. Nil reads the machine's files.
	ReadFile  func(path string) ([]byte, error)
	LookupEnv func(name string) (string, bool) // nil is os.LookupEnv
	Limits    Limits
	// Advise receives advice. Nil ignores it.
	Advise func(pos Pos, text string)
	// AbsoluteIncludes lets the outermost text include a file by its absolute path, which nats-server does not.
	AbsoluteIncludes bool
}

// Error is the reason why a file cannot be parsed.
type Error struct {
	Pos  Pos    // of the mistake, or of the include statement whose file cannot be read
	Text string // the whole message, in the words of nats-server
	err  error
}

func (e *Error) Error() string { return e.Text }

// Unwrap returns the cause, for example why an included file cannot be read; nil for none.
func (e *Error) Unwrap() error { return e.err }

// ParseFile parses the file at path. Its errors are *Error, or the error of ReadFile for
// path itself.
func ParseFile(path string, o Options) (*Table, error) {
	s := newShared(o)
	return s.parseFile(path)
}

// Parse parses src as the content of a file at path, which need not exist. The names of
// included files are relative to the folder of path.
func Parse(src, path string, o Options) (*Table, error) {
	s := newShared(o)
	return s.parse(src, path)
}

// shared is the state that the files of one parse share.
type shared struct {
	Options
	open     []string        // files being read, the outermost first
	bytes    int             // of the files and variables read so far
	resolved map[string]bool // variables of the environment being read
}

func newShared(o Options) *shared {
	if o.LookupEnv == nil {
		o.LookupEnv = os.LookupEnv
	}
	o.Limits.complete()
	if o.ReadFile == nil {
		o.ReadFile = func(path string) ([]byte, error) { return ReadFile(path, o.Limits.Bytes) }
	}
	if o.Advise == nil {
		o.Advise = func(Pos, string) {}
	}
	return &shared{Options: o, resolved: make(map[string]bool)}
}

func (s *shared) parseFile(path string) (*Table, error) {
	src, err := s.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return s.parse(string(src), path)
}

func (s *shared) parse(src, path string) (*Table, error) {
	if len(src) > s.Limits.Bytes {
		return nil, &Error{Pos: Pos{File: path}, Text: fmt.Sprintf("%s: file is larger than %d bytes", path, s.Limits.Bytes)}
	}
	if path != "" {
		s.open = append(s.open, path)
		defer func() { s.open = s.open[:len(s.open)-1] }()
	}
	src, err := Decode(src)
	if err != nil {
		return nil, &Error{Pos: Pos{File: path}, Text: fmt.Sprintf("%s: %v", path, err)}
	}
	s.bytes += len(src)
	p := &parser{scanner: newScanner(src), shared: s, file: path, dir: filepath.Dir(path)}
	if i := foreignByte(src); i >= 0 {
		p.pos = i
		s.Advise(p.at(0), "the file is not in UTF-8: clients send other bytes for this character, save the file as UTF-8")
		p.pos = 0
	}
	return p.parse()
}

// ReadFile returns the content of the file at path. Of a file with more than max
// bytes it returns only the first max+1, because a path such as /dev/zero has no
// end.
func ReadFile(path string, max int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var content bytes.Buffer
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
		content.Grow(int(min(info.Size(), int64(max))) + bytes.MinRead)
	}
	_, err = content.ReadFrom(io.LimitReader(f, int64(max)+1))
	return content.Bytes(), err
}

// parser reads one file.
type parser struct {
	scanner
	*shared
	file string // name of the file in positions
	dir  string // folder for the names of includes

	frames []frame // open containers, the file itself first
	// keys are the keys without a value yet. They are independent of the
	// container in which they stand: a map that ends after a key becomes the
	// value of that key.
	keys []heldKey
	// dangling is set after a key, until the next item that is not a key.
	dangling bool
	// saved is the number of bytes that escapes saved in a string that the end
	// of the file has cut.
	saved int
}

// frame is an open map or list.
type frame struct {
	table *Table
	list  []*Value
	size  int // of list
}

type heldKey struct {
	name         string
	line, column int
}

// errEnd ends a parse without an error: the file is over.
var errEnd = errors.New("end of file")

func (p *parser) parse() (*Table, error) {
	root := new(Table)
	p.frames = append(p.frames, frame{table: root})
	if err := p.whole(); err != nil && err != errEnd {
		return nil, err
	}
	// A bracket at the end may close one that opened the file.
	if p.dangling && p.keys[len(p.keys)-1].name != "}" {
		pos := Pos{p.file, p.line(), p.start - p.lineStart(p.start) + p.saved}
		return nil, &Error{Pos: pos, Text: fmt.Sprintf("config is invalid (%s)", pos)}
	}
	return root, nil
}

// hold remembers the item just read as a key.
func (p *parser) hold() {
	name := p.text()
	line, column := p.locate(len(name))
	p.keys = append(p.keys, heldKey{name, line, column})
	p.dangling = true
}

// enter opens a map, or a list if t is nil.
func (p *parser) enter(t *Table) error {
	if len(p.frames) > p.Limits.Depth {
		return p.fail("Nested deeper than %d", p.Limits.Depth)
	}
	p.dangling = false
	p.frames = append(p.frames, frame{table: t})
	return nil
}

// leave ends the innermost container and gives it its place.
func (p *parser) leave() error {
	f := p.frames[len(p.frames)-1]
	p.frames = p.frames[:len(p.frames)-1]
	p.begin()
	v := &Value{Pos: p.at(0), size: 1}
	if f.table != nil {
		v.Kind, v.Map = Map, f.table
		v.size += f.table.size
	} else {
		v.Kind, v.List = List, f.list
		v.size += f.size
	}
	return p.put(v)
}

// at returns the place of an item of the given length that ends here.
func (p *parser) at(length int) Pos {
	line, column := p.locate(length)
	return Pos{p.file, line, column}
}

// put adds v to the innermost container, in a map under the key that waits.
func (p *parser) put(v *Value) error {
	p.dangling = false
	f := &p.frames[len(p.frames)-1]
	var size int
	if f.table == nil {
		f.list = append(f.list, v)
		f.size += v.size
		size = f.size
	} else {
		key := p.keys[len(p.keys)-1]
		p.keys = p.keys[:len(p.keys)-1]
		v.Pos.Line, v.Pos.Column = key.line, key.column
		if old := f.table.set(key.name, v); old != nil {
			p.replaced(key.name, old, v)
		}
		size = f.table.size
	}
	// Each value that a file spells out takes at least one byte of it.
	if size > p.Limits.Values+p.bytes {
		return p.fail("References stand for more than %d values", p.Limits.Values)
	}
	return nil
}

// replaced gives advice about a key whose earlier value is lost. A single value
// that another file sets again causes no advice, because people override the
// values of included files in this way.
func (p *parser) replaced(key string, old, v *Value) {
	switch {
	case old.Pos == v.Pos: // a file included twice
	case old.Map.Len()+len(old.List) > 0:
		p.Advise(v.Pos, fmt.Sprintf("%q replaces the block of the same name at %s: the earlier block has no effect", key, old.Pos))
	case old.Kind != Map && old.Kind != List && old.Pos.File == v.Pos.File && old.String() != v.String():
		p.Advise(v.Pos, fmt.Sprintf("%q is set twice: the value in line %d has no effect", key, old.Pos.Line))
	}
}
