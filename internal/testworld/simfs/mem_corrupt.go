package simfs

import "fmt"

// Corrupt changes the durable and the visible bytes of a file without a write.
// edit receives the content, which it owns, and returns the new one. Unsynced
// changes of the file become durable first.
func (m *Mem) Corrupt(name string, edit func(content []byte) []byte) error {
	err := m.enter("corrupt", name)
	defer m.mu.Unlock()
	if err != nil {
		return err
	}
	n := m.find(name)
	if n == nil || n.dir {
		return fmt.Errorf("vfs: corrupt %s: no such file", name)
	}
	n.pending = nil
	n.data = contentsOf(keep(edit(n.data.slice(0, n.data.size))))
	n.durable = n.data.share()
	return nil
}

// FlipBit inverts one bit of a file. bit counts from the beginning of the file.
func (m *Mem) FlipBit(name string, bit int64) error {
	return m.Corrupt(name, func(b []byte) []byte {
		b[bit/8] ^= 1 << (bit % 8)
		return b
	})
}

// Cut shortens a file.
func (m *Mem) Cut(name string, size int64) error {
	return m.Corrupt(name, func(b []byte) []byte { return b[:size] })
}

// CopyBlock copies n bytes from a file on an older disk, at source, to target
// in m. If both are the same place, the result is a stale block, otherwise a
// misdirected write. old may be m itself.
func (m *Mem) CopyBlock(old *Mem, source, target Position, n int) error {
	old.mu.Lock()
	from := old.find(source.Name)
	if from == nil || source.Off+int64(n) > from.data.size {
		old.mu.Unlock()
		return fmt.Errorf("vfs: corrupt %s: no such block", source.Name)
	}
	block := from.data.slice(source.Off, int64(n))
	old.mu.Unlock()
	return m.Corrupt(target.Name, func(b []byte) []byte {
		copy(b[target.Off:], block)
		return b
	})
}

// Position is a position in a file.
type Position struct {
	Name string
	Off  int64
}
