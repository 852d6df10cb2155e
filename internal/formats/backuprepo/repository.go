package backuprepo

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/s2"

	"peregrine/internal/seams/objects"
)

var little = binary.LittleEndian

// Callers test for these errors with errors.Is.
var (
	// ErrDamaged means that an object is missing or unreadable, or has another content than it was given.
	ErrDamaged = errors.New("damaged")
	// ErrKey means that an object is sound, and that no key opens it.
	ErrKey = errors.New("encrypted with a key that is neither key_file nor one of prev_key_files")
	// ErrVersion means that an object is sound, and has a later format.
	ErrVersion = errors.New("written by a later version of Peregrine")
	// ErrChanged means that pruning has come in between. Another attempt may succeed.
	ErrChanged = errors.New("the backup is being pruned")
)

// objectError is the damage of one object.
type objectError struct {
	name  string
	cause error
}

func (e *objectError) Error() string   { return fmt.Sprintf("%s is %v: %v", e.name, ErrDamaged, e.cause) }
func (e *objectError) Unwrap() []error { return []error{ErrDamaged, e.cause} }

func damaged(name, format string, args ...any) error {
	return &objectError{name, fmt.Errorf(format, args...)}
}

func missing(name string) error { return &objectError{name, objects.ErrNotFound} }

// objectOf returns the name of the damaged object in an error, or "".
func objectOf(err error) string {
	if e, ok := errors.AsType[*objectError](err); ok {
		return e.name
	}
	return ""
}

// A Repository is a store with the keys of its objects.
type Repository struct {
	store objects.Store
	keys  []key
	seals bool // keys[0] encrypts new objects
	// literal is the index in keys of the current key exactly as its file has it.
	literal int
}

// NewRepository returns a repository that encrypts with current, unless that is empty.
func NewRepository(store objects.Store, current string, previous []string) (*Repository, error) {
	p := &Repository{store: store, seals: current != ""}
	for _, text := range append([]string{current}, previous...) {
		if text == "" {
			continue
		}
		for _, form := range keyForms(text) {
			k, err := newKey(form)
			if err != nil {
				return nil, err
			}
			if text == current && form == text && len(p.keys) == 1 {
				p.literal = 1
			}
			p.keys = append(p.keys, k)
		}
	}
	return p, nil
}

// Continuing returns the repository that continues the points of a table. Release 0.2.0 knows only the literal form of a key, so a
// repository that has used that form goes on with it.
func (p *Repository) Continuing(t *Table) *Repository {
	if p.literal == 0 || len(t.Select(func(h *Head) bool { return h.KeyID == uint64(p.keys[p.literal].id) })) == 0 {
		return p
	}
	return &Repository{store: p.store, keys: append([]key{p.keys[p.literal]}, p.keys...), seals: true}
}

// KeyID identifies the key of new objects. It is 0 without encryption.
func (p *Repository) KeyID() uint64 {
	if !p.seals {
		return 0
	}
	return uint64(p.keys[0].id)
}

const (
	version        = 1
	flagCompressed = 1
	frameHead      = 10
	frameSum       = 8
	contentMax     = 1 << 30
)

func sumOf(name string, offset uint64, frame []byte) uint64 {
	var d xxhash.Digest
	d.Reset()
	d.WriteString(name)
	d.Write(little.AppendUint64(nil, offset))
	d.Write(frame)
	return d.Sum64()
}

// appendFrame appends a frame to dst, which has the object from its beginning.
func (p *Repository) appendFrame(dst []byte, name string, content []byte) ([]byte, error) {
	if len(content) > contentMax {
		return dst, fmt.Errorf("%s: %d bytes are too many for one frame", name, len(content))
	}
	const tag = 16
	at, most := len(dst), s2.MaxEncodedLen(len(content))
	dst = slices.Grow(dst, frameHead+most+tag+frameSum)
	head, room := dst[at:at+frameHead], dst[at+frameHead:cap(dst)]
	//lint:ignore SA1019 the stored format is S2
	body := s2.Encode(room, content)
	head[4], head[5] = version, flagCompressed
	if len(body) >= len(content) {
		body = append(room[:0], content...)
		head[5] = 0
	}
	little.PutUint32(head, uint32(len(body)))
	little.PutUint32(head[6:], uint32(p.KeyID()))
	if p.seals {
		aead, err := p.keys[0].cipherFor(name)
		if err != nil {
			return dst, err
		}
		little.PutUint32(head, uint32(len(body)+tag))
		body = aead.Seal(room[:0], nonceAt(uint64(at)), body, head)
	}
	dst = dst[:at+frameHead+len(body)]
	return little.AppendUint64(dst, sumOf(name, uint64(at), dst[at:])), nil
}

// openFrame returns the content of the frame at the beginning of b, and the size of the frame. It may change b.
func (p *Repository) openFrame(name string, offset uint64, b []byte) (content []byte, size int, err error) {
	return p.openFrameIn(new([]byte), name, offset, b)
}

// openFrameIn is openFrame with memory for a content that was compressed.
func (p *Repository) openFrameIn(memory *[]byte, name string, offset uint64, b []byte) (content []byte, size int, err error) {
	if len(b) < frameHead+frameSum || uint64(little.Uint32(b)) > uint64(len(b)-frameHead-frameSum) {
		return nil, 0, damaged(name, "the frame at %d is cut short", offset)
	}
	end := frameHead + int(little.Uint32(b))
	head, content := b[:frameHead], b[frameHead:end]
	if sumOf(name, offset, b[:end]) != little.Uint64(b[end:]) {
		return nil, 0, damaged(name, "wrong checksum of the frame at %d", offset)
	}
	if head[4] != version || head[5]&^flagCompressed != 0 {
		return nil, 0, fmt.Errorf("%s is %w", name, ErrVersion)
	}
	if id := little.Uint32(head[6:]); id != 0 {
		i := slices.IndexFunc(p.keys, func(k key) bool { return k.id == id })
		if i < 0 {
			return nil, 0, fmt.Errorf("%s is %w", name, ErrKey)
		}
		aead, err := p.keys[i].cipherFor(name)
		if err != nil {
			return nil, 0, err
		}
		if content, err = aead.Open(content[:0], nonceAt(offset), content, head); err != nil {
			return nil, 0, damaged(name, "the frame at %d is not authentic", offset)
		}
	}
	if head[5] == flagCompressed {
		if n, err := s2.DecodedLen(content); err != nil || n > contentMax {
			return nil, 0, damaged(name, "the frame at %d has an impossible size", offset)
		}
		if content, err = s2.Decode(*memory, content); err != nil {
			return nil, 0, damaged(name, "the frame at %d: %v", offset, err)
		}
		*memory = content[:cap(content)]
	}
	return content, end + frameSum, nil
}

// frameSize returns the size of the frame at the beginning of b, or 0 if the frame is cut short or has a wrong checksum.
func frameSize(name string, offset uint64, b []byte) int {
	if len(b) < frameHead+frameSum || uint64(little.Uint32(b)) > uint64(len(b)-frameHead-frameSum) {
		return 0
	}
	end := frameHead + int(little.Uint32(b))
	if sumOf(name, offset, b[:end]) != little.Uint64(b[end:]) {
		return 0
	}
	return end + frameSum
}

// Intact reports whether data, which is from an offset of an object, consists of frames with correct checksums. It needs no key.
func Intact(name string, offset uint64, data []byte) bool {
	for at := 0; at < len(data); {
		size := frameSize(name, offset+uint64(at), data[at:])
		if size == 0 {
			return false
		}
		at += size
	}
	return len(data) > 0
}

// readsMax is the number of wrong answers after which an object counts as damaged.
const readsMax = 3

// get reads whole frames. A missing object is both ErrDamaged and objects.ErrNotFound.
func (p *Repository) get(ctx context.Context, name string, offset, size uint64) ([]byte, error) {
	return confirm(name, offset, size, func() ([]byte, error) { return p.store.Get(ctx, name, int64(offset), int64(size)) })
}

// getInto is get for len(memory) bytes. The result is in memory, unless the store cannot do that.
func (p *Repository) getInto(ctx context.Context, name string, offset uint64, memory []byte) ([]byte, error) {
	f, ok := p.store.(objects.Filler)
	if !ok {
		return p.get(ctx, name, offset, uint64(len(memory)))
	}
	return confirm(name, offset, uint64(len(memory)), func() ([]byte, error) {
		n, err := f.Fill(ctx, name, int64(offset), memory)
		return memory[:n], err
	})
}

// confirm repeats a read whose answer looks like damage, because a proxy or a cache may answer wrongly. It returns the last answer,
// in which the caller finds any wrong checksum again.
func confirm(name string, offset, size uint64, read func() ([]byte, error)) (b []byte, err error) {
	for range readsMax {
		b, err = read()
		b, err = checkRead(name, size, b, err)
		if !looksDamaged(name, offset, b, err) {
			break
		}
	}
	return b, err
}

func looksDamaged(name string, offset uint64, b []byte, err error) bool {
	return errors.Is(err, ErrDamaged) || (err == nil && !Intact(name, offset, b))
}

func checkRead(name string, size uint64, b []byte, err error) ([]byte, error) {
	switch {
	case errors.Is(err, objects.ErrNotFound):
		return nil, missing(name)
	case errors.Is(err, objects.ErrUnreadable):
		return nil, &objectError{name, err}
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", name, err)
	case size > 0 && uint64(len(b)) != size:
		return b, damaged(name, "it is cut short")
	}
	return b, nil
}

func (p *Repository) put(ctx context.Context, name string, data []byte) error {
	if err := p.store.Put(ctx, name, data); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

func (p *Repository) remove(ctx context.Context, names []string) error {
	for part := range slices.Chunk(names, 1000) {
		if err := p.store.Delete(ctx, part); err != nil {
			return fmt.Errorf("remove objects: %w", err)
		}
	}
	return nil
}

// read decodes an object of one frame.
func (p *Repository) read(ctx context.Context, name string, code func(*coder)) error {
	b, err := p.get(ctx, name, 0, 0)
	if err != nil {
		return err
	}
	return p.decode(name, b, code)
}

func (p *Repository) decode(name string, b []byte, code func(*coder)) error {
	content, size, err := p.openFrame(name, 0, b)
	if err != nil {
		return err
	}
	c := &coder{reads: true, b: content}
	code(c)
	if size != len(b) || c.bad || len(c.b) > 0 {
		return damaged(name, "its content is invalid")
	}
	return nil
}

func (p *Repository) encode(name string, code func(*coder)) ([]byte, error) {
	c := new(coder)
	code(c)
	return p.appendFrame(nil, name, c.b)
}

func (p *Repository) write(ctx context.Context, name string, code func(*coder)) error {
	data, err := p.encode(name, code)
	if err != nil {
		return err
	}
	return p.put(ctx, name, data)
}
