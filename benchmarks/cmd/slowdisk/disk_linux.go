package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"peregrine/internal/vfs"
)

const needs = "the mock disk needs root, FUSE and loop devices"

// A disk is ext4 on a loop device on a device.
type disk struct {
	dir     string
	control io.Writer
	replies *bufio.Reader
	undo    []func() error // in the order of the steps
}

// mountDisk mounts an empty disk at dir, which it creates.
func mountDisk(dir string, delay time.Duration) (*disk, error) {
	d := &disk{dir: dir}
	if err := d.mount(delay); err != nil {
		return nil, errors.Join(err, d.unmount())
	}
	return d, nil
}

func (d *disk) mount(delay time.Duration) error {
	fuseDir := d.dir + ".fuse"
	if err := errors.Join(os.MkdirAll(d.dir, 0o700), os.MkdirAll(fuseDir, 0o700)); err != nil {
		return err
	}
	if err := d.startDevice(fuseDir); err != nil {
		return err
	}
	loop, err := command("losetup", "--find", "--show", "--direct-io=on", filepath.Join(fuseDir, deviceName))
	if err != nil {
		return err
	}
	d.undo = append(d.undo, func() error {
		_, err := command("losetup", "--detach", loop)
		return err
	})
	cache := filepath.Join("/sys/block", filepath.Base(loop), "queue/write_cache")
	if err := os.WriteFile(cache, []byte("write through"), 0); err != nil {
		return err
	}
	d.undo = append(d.undo, func() error { return os.WriteFile(cache, []byte("write back"), 0) }) // the setting outlasts the device
	if _, err := command("mkfs.ext4", "-q", "-b", "4096", "-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1", loop); err != nil {
		return err
	}
	if err := syscall.Mount(loop, d.dir, "ext4", 0, "noinit_itable"); err != nil {
		return fmt.Errorf("mount %s: %w", loop, err)
	}
	d.undo = append(d.undo, func() error { return errors.Join(d.setDelay(0), syscall.Unmount(d.dir, 0)) })
	return d.setDelay(delay)
}

func (d *disk) startDevice(dir string) error {
	cmd := self(roleDevice, dir)
	control, inErr := cmd.StdinPipe()
	replies, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	d.control = control
	d.replies = bufio.NewReader(replies)
	d.undo = append(d.undo, func() error { return errors.Join(control.Close(), cmd.Wait()) })
	return d.setDelay(0)
}

func (d *disk) setDelay(delay time.Duration) error {
	if _, err := fmt.Fprintln(d.control, delay); err != nil {
		return err
	}
	_, err := d.replies.ReadString('\n')
	return err
}

func (d *disk) unmount() (err error) {
	for _, undo := range slices.Backward(d.undo) {
		err = errors.Join(err, undo())
	}
	return err
}

// timeOfWrite returns the median time in which one block is overwritten and synced. It includes the costs of the mock itself.
func (d *disk) timeOfWrite() (time.Duration, error) {
	f, err := os.OpenFile(filepath.Join(d.dir, "probe"), os.O_CREATE|os.O_WRONLY|syscall.O_DIRECT|syscall.O_DSYNC, 0o600)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	block := vfs.Buffer(vfs.BlockSize)
	var times []time.Duration
	for range 21 {
		begun := time.Now()
		if _, err := f.WriteAt(block, 0); err != nil {
			return 0, err
		}
		times = append(times, time.Since(begun))
	}
	return median(times), nil
}

func command(name string, args ...string) (string, error) {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
