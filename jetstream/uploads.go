package jetstream

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"sync"

	"peregrine/internal/vfs"
	"peregrine/jetstream/internal/control/uploader"
	"peregrine/jetstream/internal/state/replica"
)

// backupOwnerName is the file with the id by which a backup repository knows a server without a cluster. Until that file
// exists, the id is derived from the number in the file backupIDName, see backupIdentity.
const backupOwnerName, backupIDName = "backup.owner", "backup.id"

// backupHomeName is the file that exists after a server or cluster has taken the repository over from one with the same id. It has an
// unused number, and then the number of that succession.
const backupHomeName = "backup.home"

// backupGenerationName is the file with the generation of the last start that this data directory has announced.
const backupGenerationName = "backup.generation"

// backupAgeName is the file that exists while the backup is behind. It has the time of the last change that the repository has had for
// sure, in Unix nanoseconds.
const backupAgeName = "backup.behind"

// backupRefusalName is the file that exists after the repository of another owner has refused this server.
const backupRefusalName = "backup.refused"

// backupClaimName is the file that exists after this server has seen its own claim in the repository.
const backupClaimName = "backup.claimed"

// backupEmptiedName is the file with the time at which the repository has last lost its content, in Unix nanoseconds.
const backupEmptiedName = "backup.emptied"

// startBackup connects the uploader. It does nothing until it has settings.
func (js *JetStream) startBackup(disk vfs.FS) {
	c := uploader.Config{Env: js.env, Jobs: js.jobs, Directory: js.directory, Room: js.engine.Room,
		AgeFile: numberFile{disk, backupAgeName}, RefusalFile: numberFile{disk, backupRefusalName},
		ClaimFile: numberFile{disk, backupClaimName}, EmptiedFile: numberFile{disk, backupEmptiedName},
		SuccessionFile: successionFile{disk}, GenerationFile: numberFile{disk, backupGenerationName}}
	if m := js.member; m != nil {
		c.View = m.view
		c.Identity = func() (owner, server uint64, err error) {
			id := m.identity.Identity()
			return uint64(id.Cluster), uint64(id.Server), nil
		}
	} else {
		id := &backupIdentity{disk: disk, random: js.run.Random}
		c.Identity = id.read
		c.Recognize = id.recognize
		c.Controller = js.controller.Do
		c.Has = js.controller.Has
		c.EachStream = js.controller.EachStream
	}
	js.uploader = uploader.New(c)
	js.uploader.Configure(js.options.Backup)
}

// FinishBackup writes the last restore points of the streams that this server leads, if it has a backup. With allMembers, it also
// waits for those of the other members of its cluster. It gives up when ctx ends.
func (js *JetStream) FinishBackup(ctx context.Context, allMembers bool) error {
	return js.uploader.Finish(ctx, allMembers && js.member != nil)
}

// loadRestored brings the streams back into memory that a restore has stored in files, as far as max_memory_store has room.
func (js *JetStream) loadRestored(list []*replica.Stored) {
	room := js.options.MaxMemory
	for _, s := range list {
		if !s.WantsMemory() {
			continue
		}
		err := errors.New("max_memory_store is too small")
		if _, bytes := s.Asset.Messages.Held(); int64(bytes) <= room {
			room, err = room-int64(bytes), s.LoadIntoMemory(js.env)
		}
		if err != nil {
			js.env.Log.Warnf("JetStream stream '%s > %s' was in memory before its restore, and stays in files: %v", s.Entry.Account,
				s.Entry.Config.Name, err)
		}
	}
}

// successionFile is the uploader.NumberFile in backupHomeName.
type successionFile struct{ disk vfs.FS }

func (f successionFile) Read() int64 {
	text, _ := vfs.ReadFile(f.disk, backupHomeName, 1<<10) // the other members tell it again
	_, second, _ := strings.Cut(strings.TrimSpace(string(text)), " ")
	n, _ := strconv.ParseInt(second, 10, 64)
	return max(n, 0)
}

func (f successionFile) Write(n int64) error {
	return vfs.WriteFile(f.disk, backupHomeName, fmt.Appendln(nil, 0, n))
}

// numberFile implements uploader.NumberFile.
type numberFile struct {
	disk vfs.FS
	name string
}

func (f numberFile) Read() int64 {
	text, _ := vfs.ReadFile(f.disk, f.name, 1<<10) // an unreadable file counts as none
	n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return 0
	}
	return max(n, 0)
}

func (f numberFile) Write(n int64) error {
	if n != 0 {
		return vfs.WriteFile(f.disk, f.name, fmt.Appendln(nil, n))
	}
	if err := f.disk.Remove(f.name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// backupIdentity is the id of a server without a cluster. Up to release 0.4.0, the id was not stored, but computed from a random
// number and the inode of the data directory. Such a directory may have moved since, and then learns its id from the repository.
type backupIdentity struct {
	disk   vfs.FS
	random func() uint64

	mu     sync.Mutex // guards the rest; the job for a former repository may still run
	id     uint64     // 0: not read yet
	stored bool       // backupOwnerName has id
}

// inodeBits is the number of low bits in which an inode may have changed an id.
const inodeBits = 48

// read implements uploader.Config.Identity.
func (b *backupIdentity) read() (owner, server uint64, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.id == 0 {
		err = b.load()
	}
	return b.id, b.id, err
}

func (b *backupIdentity) load() (err error) {
	if b.id, err = readID(b.disk, backupOwnerName); !errors.Is(err, fs.ErrNotExist) {
		b.stored = err == nil
		return err
	}
	number, err := readID(b.disk, backupIDName)
	fresh := errors.Is(err, fs.ErrNotExist)
	if fresh {
		number = b.random() | 1
		err = writeID(b.disk, backupIDName, number)
	}
	if err != nil {
		return err
	}
	b.id = number ^ b.disk.Stamp(".").Inode<<1
	if fresh {
		b.store()
	}
	return nil
}

// recognize implements uploader.Config.Recognize.
func (b *backupIdentity) recognize(owner uint64, refused bool) (changed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stored {
		return false
	}
	changed = !refused && owner != b.id && (owner^b.id)>>inodeBits == 0
	if changed {
		b.id = owner
	}
	b.store()
	return changed
}

// store ignores an error, because a full disk must not stop the backup. The next call of recognize tries again.
func (b *backupIdentity) store() { b.stored = writeID(b.disk, backupOwnerName, b.id) == nil }

func readID(disk vfs.FS, name string) (uint64, error) {
	text, err := vfs.ReadFile(disk, name, 1<<10)
	if err != nil {
		return 0, err
	}
	id, err := strconv.ParseUint(strings.TrimSpace(string(text)), 16, 64)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("the file %s in the data directory is damaged: remove it, and run `peregrine backup adopt`", name)
	}
	return id, nil
}

func writeID(disk vfs.FS, name string, id uint64) error {
	return vfs.WriteFile(disk, name, fmt.Appendf(nil, "%016x\n", id))
}
