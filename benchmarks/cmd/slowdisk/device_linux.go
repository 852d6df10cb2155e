package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// A device is a FUSE file whose writes take a fixed time. Like most cloud volumes, it has no volatile cache, and many writes can be
// in flight. It runs in a process of its own, so that the load and its garbage collections cannot delay it.
type device struct {
	fs.Inode
	image *os.File
	delay atomic.Int64
}

const (
	deviceBytes = 3 << 30
	deviceName  = "device"
)

func (d *device) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Size = deviceBytes
	out.Mode = 0o600
	return 0
}

func (d *device) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES, 0
}

func (d *device) Read(_ context.Context, _ fs.FileHandle, b []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	n, err := d.image.ReadAt(b, off)
	return fuse.ReadResultData(b[:n]), fs.ToErrno(err)
}

func (d *device) Write(_ context.Context, _ fs.FileHandle, b []byte, off int64) (uint32, syscall.Errno) {
	end := time.Now().Add(time.Duration(d.delay.Load()))
	n, err := d.image.WriteAt(b, off)
	for left := time.Until(end); left > 0; left = time.Until(end) { // Go's timers may be a millisecond late
		pause := syscall.NsecToTimespec(int64(left))
		syscall.Nanosleep(&pause, nil)
	}
	return uint32(n), fs.ToErrno(err)
}

func (d *device) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }

// serveDevice mounts a device in a directory. Each line of the standard input sets its delay, and is confirmed with a line. The end of
// the input unmounts it.
func serveDevice(dir string) error {
	signal.Ignore(os.Interrupt, syscall.SIGTERM) // the file system on the device has to end first
	image, err := os.CreateTemp(filepath.Dir(dir), "image")
	if err != nil {
		return err
	}
	if err := os.Remove(image.Name()); err != nil {
		return err
	}
	if err := image.Truncate(deviceBytes); err != nil {
		return err
	}
	d := &device{image: image}
	root := &fs.Inode{}
	server, err := fs.Mount(dir, root, &fs.Options{
		MountOptions: fuse.MountOptions{DirectMountStrict: true, MaxBackground: 128, MaxWrite: 1 << 20, DisableXAttrs: true,
			ExtraCapabilities: fuse.CAP_ASYNC_DIO},
		OnAdd: func(ctx context.Context) {
			root.AddChild(deviceName, root.NewPersistentInode(ctx, d, fs.StableAttr{}), false)
		},
	})
	if err != nil {
		return err
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		delay, _ := time.ParseDuration(lines.Text())
		d.delay.Store(int64(delay))
		fmt.Println(delay)
	}
	d.delay.Store(0)
	return server.Unmount()
}
