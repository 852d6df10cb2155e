package vfs

import "errors"

// virtualFS has the methods of a file system that is not a directory of the operating system.
type virtualFS struct{}

func (virtualFS) Root() string       { return "" }
func (virtualFS) Stamp(string) Stamp { return Stamp{} }

// virtualFile has the methods of a file that takes no space on a disk.
type virtualFile struct{}

func (virtualFile) Allocated() (int64, error) { return 0, errors.ErrUnsupported }
func (virtualFile) FirstHole() (int64, error) { return 0, errors.ErrUnsupported }
