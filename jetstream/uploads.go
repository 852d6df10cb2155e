package jetstream

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"sync"

	"peregrine/internal/base/machine/birth"
	"peregrine/internal/vfs"
	"peregrine/jetstream/internal/control/uploader"
	"peregrine/jetstream/internal/state/replica"
)

// backupIDName is the file with the id by which a backup repository knows a server without a cluster.
const backupIDName = "backup.id"

// backupHomeName is the file in which a member notes the inode of its data directory. A copy of the directory has another one.
// If a server or cluster has taken the repository over from one with the same id, a space and the number of that succession follow.
const backupHomeName = "backup.home"

// backupAgeName is the file that exists while the backup is behind. It has the time of the last change that the repository has had for
// sure, in Unix nanoseconds.
const backupAgeName = "backup.behind"

// backupBirthName is the file with the time at which the data directory was created. Fresh volumes give a copy the same inode, but
// not that time.
const backupBirthName = "backup.birth"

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
		ClaimFile: numberFile{disk, backupClaimName}, EmptiedFile: numberFile{disk, backupEmptiedName}}
	inode := disk.Stamp(".").Inode // 0 if the system does not tell it
	if m := js.member; m != nil {
		c.View = m.view
		c.Home = backupHome{disk, inode}
		c.Identity = func() (owner, server uint64, err error) {
			id := m.identity.Identity()
			return uint64(id.Cluster), uint64(id.Server), nil
		}
	} else {
		c.Home = backupHome{disk: disk} // its id tells a copy
		var mu sync.Mutex               // guards id; the job for a former repository may still run
		var id uint64
		c.Controller = js.controller.Do
		c.Has = js.controller.Has
		c.EachStream = js.controller.EachStream
		c.Identity = func() (owner, server uint64, err error) {
			mu.Lock()
			defer mu.Unlock()
			if id == 0 {
				id, err = backupID(disk, js.run.Random)
			}
			own := id ^ inode<<1 // a copy of the directory is another server
			return own, own, err
		}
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

// backupHome implements uploader.Home.
type backupHome struct {
	disk  vfs.FS
	inode uint64 // 0: only the time of its creation tells a copy
}

// born returns the time at which the data directory was created, or 0.
func (h backupHome) born() int64 {
	if root := h.disk.Root(); root != "" {
		return max(birth.Of(root), 0)
	}
	return 0
}

func (h backupHome) Read() (copied bool, succession uint64, err error) {
	file := numberFile{h.disk, backupBirthName}
	noted := file.Read()
	born := h.born()
	if noted == 0 && born != 0 {
		_ = file.Write(born) // a full disk must not stop the backup, and the next start tries again
	}
	copied, succession, err = h.readInode()
	return copied || (noted != 0 && born != 0 && noted != born), succession, err
}

func (h backupHome) readInode() (copied bool, succession uint64, err error) {
	text, err := vfs.ReadFile(h.disk, backupHomeName, 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		if h.inode == 0 {
			return false, 0, nil
		}
		return false, 0, h.Settle(0)
	}
	inode, rest, _ := strings.Cut(strings.TrimSpace(string(text)), " ")
	succession, _ = strconv.ParseUint(rest, 10, 64) // the other members tell it again
	return h.inode != 0 && inode != strconv.FormatUint(h.inode, 10), succession, err
}

func (h backupHome) Settle(succession uint64) error {
	if born := h.born(); born != 0 {
		if err := (numberFile{h.disk, backupBirthName}).Write(born); err != nil {
			return err
		}
	}
	text := fmt.Appendln(nil, h.inode)
	if succession != 0 {
		text = fmt.Appendln(nil, h.inode, succession)
	}
	return vfs.WriteFile(h.disk, backupHomeName, text)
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

// backupID reads the id of a data directory, or makes one.
func backupID(disk vfs.FS, random func() uint64) (uint64, error) {
	text, err := vfs.ReadFile(disk, backupIDName, 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		text = fmt.Appendf(nil, "%016x\n", random()|1)
		err = vfs.WriteFile(disk, backupIDName, text)
	}
	if err != nil {
		return 0, err
	}
	id, err := strconv.ParseUint(strings.TrimSpace(string(text)), 16, 64)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("the file %s in the data directory is damaged: remove it, and run `peregrine backup adopt`", backupIDName)
	}
	return id, nil
}
