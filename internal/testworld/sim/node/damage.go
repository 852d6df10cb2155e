package node

import (
	"bytes"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/internal/testworld/sim/virtual"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// Wipe cuts the power and replaces the disk with an empty one.
func (n *Node) Wipe() {
	n.End(PowerCut)
	n.record("wipe")
	n.s.Count("wiped disk")
	n.disk.mem = simfs.NewMem()
	n.damaged = true
}

// ScrubTime is the time within which a running server reads all its files.
const ScrubTime = 20 * time.Second

// DamageLargest overwrites bytes in the first and in the last chunk of the largest block file, if that has more than
// 4 KiB. So messages are damaged together with their index, and the server cannot repair them one by one.
func (n *Node) DamageLargest() bool {
	largest := ""
	most := int64(4 << 10)
	n.disk.walk(".", func(name string, size int64) {
		if strings.HasSuffix(name, ".blk") && size > most {
			largest = name
			most = size
		}
	})
	return largest != "" && n.change(largest, Garbled, func(b []byte) []byte {
		n.disk.random.Read(b[64:256])
		n.disk.random.Read(b[bytes.LastIndex(b, []byte(chunkMagic)):][:64])
		return b
	})
}

// Condemn notes that an operator takes replicas from the server, which then counts as having lost them.
func (n *Node) Condemn() {
	n.record("removal")
	n.damaged = true
}

// A Backup is the content of a disk at one moment.
type Backup struct{ mem *simfs.Mem }

// Backup copies the disk, as a snapshot of a volume does.
func (n *Node) Backup() Backup {
	return Backup{n.disk.mem.Clone().Crash(n.disk.random.Rand, simfs.CrashOptions{})}
}

// Restore kills the process, and replaces the disk with a backup.
func (n *Node) Restore(b Backup) {
	n.End(Kill)
	n.record("outdated disk")
	n.s.Count("outdated disk")
	n.disk.mem = b.mem.Clone()
	n.damaged = true
}

// A Decay is a way in which a file changes by itself.
type Decay string

// These are the decays.
const (
	Flipped   Decay = "flipped bit"
	Garbled   Decay = "garbled bytes"
	Truncated Decay = "truncated file"
	Stale     Decay = "stale file"
	Missing   Decay = "missing file"
)

// Damage changes a random file with a text in its name, and reports whether there is one. A stale file gets its
// content from old. The process goes on, so it may have the former content in memory.
func (n *Node) Damage(how Decay, text string, old Backup) bool {
	var names []string
	n.disk.walk(".", func(name string, size int64) {
		if strings.Contains(name, text) && size > 0 && !strings.HasPrefix(name, "quarantine") {
			names = append(names, name)
		}
	})
	r := n.disk.random
	r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return slices.ContainsFunc(names, func(name string) bool { return n.damageFile(name, how, old) })
}

// DamageAt changes the first file with a suffix that has some bytes, and reports whether there is one. A flipped bit is in
// these bytes, and a truncated file ends there. A garbled file has no sound byte left, and a stale one lacks the writes from there on.
func (n *Node) DamageAt(how Decay, suffix string, text []byte) bool {
	for _, name := range n.Files() {
		content, _ := vfs.ReadFile(n.disk.mem, name, diskBytes)
		at := bytes.Index(content, text)
		if at < 0 || !strings.HasSuffix(name, suffix) || strings.Contains(name, "quarantine") {
			continue
		}
		switch how {
		case Flipped:
			content[at] ^= 1
		case Truncated:
			content = content[:at]
		case Garbled:
			n.disk.random.Read(content)
		case Stale:
			clear(content[vfs.AlignDown(int64(at)):])
		}
		return n.change(name, how, func([]byte) []byte { return content }) &&
			(how != Missing || (n.disk.mem.Remove(name) == nil && n.disk.mem.SyncDir(path.Dir(name)) == nil))
	}
	return false
}

// DamageCheckpoints overwrites both checkpoints of each stream, except below the folder spared. The server has to
// replace these replicas.
func (n *Node) DamageCheckpoints(spared string) (some bool) {
	n.disk.walk(".", func(name string, size int64) {
		if strings.HasPrefix(name, "streams") && !strings.HasPrefix(name, spared) && strings.Contains(name, "/state.") {
			some = n.change(name, Garbled, func(b []byte) []byte { return make([]byte, len(b)) })
		}
	})
	return some
}

// damageFile returns false if it finds nothing to change.
func (n *Node) damageFile(name string, how Decay, old Backup) bool {
	content, _ := vfs.ReadFile(n.disk.mem, name, diskBytes)
	used := len(bytes.TrimRight(content, "\x00"))
	r := n.disk.random
	if used == 0 {
		return false
	}
	switch at := virtual.Pick(r, r.IntN(used), r.IntN(used), r.IntN(min(used, 64)), used-1-r.IntN(min(used, 64))); how {
	case Flipped:
		content[at] ^= 1 << r.IntN(8)
	case Garbled:
		r.Read(content[at:min(at+r.Between(16, 5000), len(content))])
	case Truncated:
		content = content[:virtual.Pick(r, 0, at, at, int(vfs.AlignDown(int64(at))))]
	case Stale:
		former, err := vfs.ReadFile(old.mem, name, diskBytes)
		if err != nil || bytes.Equal(former, content) {
			return false
		}
		content = former
	}
	return n.change(name, how, func([]byte) []byte { return content })
}

func (n *Node) change(name string, how Decay, edit func([]byte) []byte) bool {
	n.record(string(how) + " in " + name)
	n.s.Count(string(how))
	n.damaged = true
	switch {
	case strings.HasSuffix(name, ".blk"):
		n.s.Count("damaged block")
	case strings.HasSuffix(name, ".log"):
		n.s.Count("damaged log")
	default:
		n.s.Count("damaged state")
	}
	if strings.HasPrefix(name, "streams") {
		n.disturb(ScrubTime)
	}
	return n.disk.mem.Corrupt(name, edit) == nil
}

// MetaFolder returns the folder with the files of the meta group. The node must be serving.
func (n *Node) MetaFolder() (folder string) {
	for _, shard := range n.process.engine.Shards() {
		if g := shard.Group(metaGroup); g != nil {
			folder = fmt.Sprintf("streams/%016x/", uint64(g.Stream().ID()))
		}
	}
	return folder
}

const metaGroup = 1

const (
	chunkMagic = "PGCK"
	indexHead  = chunkMagic + "\x01\x02" // version and kind
)

// payloadNumber matches the number at the beginning of a payload of the load.
var payloadNumber = regexp.MustCompile(`0000[0-9]{4}`)

// FlipMessages flips a bit in up to one message of each block file, except below the folder spared. It takes only messages
// whose number is the node's index modulo nodes, so no other node damages the same one. It leaves compressed and
// encrypted chunks alone, because a flip would cost all their messages. With index, it also damages the index of each such block.
func (n *Node) FlipMessages(nodes int, spared string, index bool) (some bool) {
	n.disk.walk(".", func(name string, size int64) {
		if !strings.HasPrefix(name, "streams") || !strings.HasSuffix(name, ".blk") || strings.HasPrefix(name, spared) {
			return
		}
		content, _ := vfs.ReadFile(n.disk.mem, name, size)
		spans := slices.DeleteFunc(payloadNumber.FindAllIndex(content, -1), func(at []int) bool {
			number, _ := strconv.Atoi(string(content[at[0]:at[1]]))
			head := bytes.LastIndex(content[:at[0]], []byte(chunkMagic))
			return number%nodes != n.index || head < 0 || content[head+6] != 0 || content[head+7] != 0 // codec and cipher
		})
		if len(spans) > 0 {
			content[virtual.Pick(n.disk.random, spans...)[0]] ^= 1 << n.disk.random.IntN(8)
			for at := 0; index && at < len(content); at += vfs.BlockSize {
				if bytes.HasPrefix(content[at:], []byte(indexHead)) {
					content[at] ^= 1
				}
			}
			some = n.change(name, Flipped, func([]byte) []byte { return content })
		}
	})
	return some
}
