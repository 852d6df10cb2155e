package node

import (
	"bytes"
	"strings"

	"peregrine/internal/vfs"
)

// Holds reports whether a file below a folder has some bytes.
func (n *Node) Holds(folder string, content []byte) (found bool) {
	n.disk.walk(".", func(name string, size int64) {
		if !found && strings.HasPrefix(name, folder) {
			b, _ := vfs.ReadFile(n.disk.mem, name, size)
			found = bytes.Contains(b, content)
		}
	})
	return found
}

// RemoveBlockWith removes the block file that has some bytes, and reports whether there is one.
func (n *Node) RemoveBlockWith(content []byte) bool {
	for _, name := range n.Files() {
		if strings.HasSuffix(name, ".blk") && n.Holds(name, content) {
			n.record("removal of " + name)
			n.damaged = true
			return n.disk.mem.Remove(name) == nil
		}
	}
	return false
}

// Join makes the next process of a single server a member of a cluster.
func (n *Node) Join(servers int) { n.settings.Servers = servers }

// Armed reports whether the trigger of EndAt has yet to fire.
func (n *Node) Armed() bool { return n.disk.endAt.Nth > 0 }

// Settings returns the settings of the node.
func (n *Node) Settings() Settings { return n.settings }
