package jetstream

import (
	"fmt"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
)

// sizedDisk is a disk in memory with a size. Only its own files fill it.
type sizedDisk struct {
	*simfs.Faulty
	mem  *simfs.Mem
	size int64
	peak atomic.Int64
}

func newSizedDisk(size int64) *sizedDisk {
	d := &sizedDisk{mem: simfs.NewMem(), size: size}
	d.Faulty = simfs.NewFaulty(d.mem, func(c simfs.Call) simfs.Fault {
		if c.Op != simfs.OpAllocate && c.Op != simfs.OpWrite && c.Op != simfs.OpWriteSync {
			return simfs.Fault{}
		}
		// An open file that was renamed is a segment of the log, which does not grow by writes.
		if file, err := d.mem.Stat(c.Name); err == nil && c.Off+c.Len > file.Size {
			used := d.used(".") + c.Off + c.Len - file.Size
			if used > size {
				return simfs.Fault{Err: syscall.ENOSPC}
			}
			d.peak.Store(max(d.peak.Load(), used))
		}
		return simfs.Fault{}
	})
	return d
}

func (d *sizedDisk) used(dir string) (n int64) {
	entries, _ := d.mem.List(dir) // it may be removed meanwhile
	for _, e := range entries {
		n += vfs.AlignUp(e.Size)
		if e.Dir {
			n += d.used(path.Join(dir, e.Name))
		}
	}
	return n
}

// Space implements vfs.FS.
func (d *sizedDisk) Space() (vfs.Space, error) {
	return vfs.Space{Total: d.size, Free: max(d.size-d.used("."), 0)}, nil
}

// onSizedDisk starts JetStream on such a disk.
func onSizedDisk(t *testing.T, size, limit int64) (*testCore, *sizedDisk) {
	c, disk := newTestCore(t, 1), newSizedDisk(size)
	c.options, c.limits = &Options{Shards: 2, MaxPayload: 1 << 20, MaxMemory: 1 << 30, MaxStorage: limit}, Unlimited()
	c.options.choose(disk)
	c.start(disk)
	t.Cleanup(c.stop)
	return c, disk
}

// compactionWait is the longest time for which the engine lets publishers wait for compaction. Then it takes messages again.
const compactionWait = 250 * time.Millisecond

// flood publishes n messages with up to 4 MiB on their way. It returns the first refusal, and the longest wait for an answer until then.
func (c *testCore) flood(n, size int, subject func() string) (refusal string, wait time.Duration) {
	acks := c.inbox("acks")
	defer acks.leave()
	payload, window := strings.Repeat("x", size), 4<<20/size
	for i := range n + window {
		if i < n {
			c.publish(0, subject(), "acks", payload)
		}
		if i >= window {
			began := time.Now()
			ack := acks.next().Payload
			if refusal == "" {
				wait = max(wait, time.Since(began))
				if strings.Contains(ack, "error") {
					refusal = fmt.Sprintf("message %d: %s", i-window, ack)
				}
			}
		}
	}
	return refusal, wait
}

// A stream that keeps half as much as the disk holds never refuses a message. Nor does a full
// max_file_store on a volume of the size that docs/storage.md recommends. The exception is a machine
// so slow that compaction takes longer than publishers wait for it.
func TestSmallDiskNeverRefuses(t *testing.T) {
	const keeps, ext4 = 32 << 20, 56 << 20 // what ext4 leaves of 64 MiB
	oldest, keys := api.StreamConfig{MaxBytes: keeps}, api.StreamConfig{MaxMsgsPerSubject: 1}
	r := seeds.Rand(t, 1)
	for _, load := range []struct {
		disk, limit int64
		size        int
		cfg         api.StreamConfig
	}{{ext4, -1, 4 << 10, oldest}, {ext4, -1, 512 << 10, oldest}, {keeps*12/10 + 16<<20, keeps + 1<<20, 64 << 10, oldest},
		{keeps*13/10 + 16<<20, keeps + 1<<20, 16 << 10, keys}} {
		t.Run(fmt.Sprint(load.size), func(t *testing.T) {
			c, _ := onSizedDisk(t, load.disk, load.limit)
			load.cfg.Name, load.cfg.Subjects = "S", []string{"s.*"}
			c.create(load.cfg)
			refusal, wait := c.flood(3*keeps/load.size, load.size, func() string { return fmt.Sprint("s.", r.IntN(keeps/load.size)) })
			switch {
			case refusal == "":
			case wait < compactionWait:
				t.Errorf("after waits of only %v, %s", wait, refusal)
			default:
				t.Logf("the machine is slow: after a wait of %v, %s", wait, refusal)
			}
		})
	}
}

// Messages fill the disk. Each way of removing them makes room for new ones.
func TestFullDiskRecovers(t *testing.T) {
	c, _ := onSizedDisk(t, 16<<20, 1<<30)
	payload := strings.Repeat("x", 16<<10)
	stored := func(subject string) bool { return !strings.Contains(c.ask(subject, payload).Payload, "error") }
	c.create(api.StreamConfig{Name: "T", Subjects: []string{"t"}, MaxMsgs: 1})
	for _, removal := range []struct {
		endpoint string
		request  any
	}{{"STREAM.PURGE.S", nil}, {"STREAM.PURGE.S", map[string]any{"filter": "s.1"}}, {"STREAM.DELETE.S", nil}} {
		c.create(api.StreamConfig{Name: "S", Subjects: []string{"s.*"}})
		// The first refusals may end when the log shrinks.
		c.eventually("the disk is full of messages", func() bool {
			var info api.StreamInfoResponse
			if err := c.call("STREAM.INFO.S", nil, &info); err != nil {
				t.Fatal(err)
			}
			return !(stored("s.0") && stored("s.1")) && info.State.Bytes > 9<<20
		})
		if err := c.call(removal.endpoint, removal.request, nil); err != nil {
			t.Fatal(err)
		}
		c.eventually("messages are stored after "+removal.endpoint, func() bool { return stored("t") })
	}
}

// The directory stays near max_file_store, and is almost empty if that is 0.
func TestDirectoryFollowsLimit(t *testing.T) {
	c, disk := onSizedDisk(t, 1<<40, 10<<20)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}, MaxBytes: 5 << 20})
	// the formula of docs/storage.md
	if refusal, _ := c.flood(400, 100_000, func() string { return "s" }); refusal != "" || disk.peak.Load() > 5<<20*12/10+16<<20 {
		t.Errorf("%d bytes for a limit of 10 MiB; %s", disk.peak.Load(), refusal)
	}
	c, disk = onSizedDisk(t, 1<<40, 0)
	c.create(api.StreamConfig{Name: "M", Subjects: []string{"m"}, Storage: api.StorageMemory})
	c.ask("m", "x")
	if disk.peak.Load() > 256<<10 {
		t.Errorf("%d bytes for streams in memory", disk.peak.Load())
	}
}
