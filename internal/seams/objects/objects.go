package objects

import (
	"context"
	"errors"
	"time"
)

// Store is a repository. Any goroutine may call its methods. They may wait, but end with their context.
type Store interface {
	// Put stores an object durably, all of it or nothing. data is borrowed; after the end of ctx, Put may go on reading it.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns size bytes from an offset, or the whole object if size is 0. A short object gives fewer bytes.
	// Errors: ErrNotFound, ErrUnreadable.
	Get(ctx context.Context, name string, offset, size int64) ([]byte, error)
	// List returns the objects whose names are the folder, a slash and a last part, in any order.
	List(ctx context.Context, folder string) ([]Info, error)
	// Delete removes objects. A missing one is no error.
	Delete(ctx context.Context, names []string) error
}

// A Filler is a Store that can read into its caller's memory. New memory for each request costs more than reading a file.
type Filler interface {
	// Fill is Get for len(data) bytes, and returns their number. After the end of ctx, it may go on writing to data.
	Fill(ctx context.Context, name string, offset int64, data []byte) (int, error)
}

// ErrFull is in the error of a write that the repository has refused for lack of room.
var ErrFull = errors.New("the repository is full")

// ErrBusy is in the error of a request that the store has asked to repeat later.
var ErrBusy = errors.New("the store is unavailable")

// ErrRefused is in the error of a request that the store would refuse again, for example for lack of a permission.
var ErrRefused = errors.New("the request is refused")

// ErrNotFound means that a repository does not have an object.
var ErrNotFound = errors.New("the object is missing")

// ErrUnreadable is in the error of a read if the repository has the object but not its bytes, as after a disk error or archiving.
var ErrUnreadable = errors.New("the object is unreadable")

// Info describes an object.
type Info struct {
	Name     string
	Size     int64
	Modified time.Time // by the clock of the repository
}

// Backup has the settings of a server's backup. It is immutable.
type Backup struct {
	// Repository names the store in the log, and has no secret. Settings with the same Repository have the same objects.
	Repository  string
	Store       Store
	Every, Keep time.Duration
	// Key encrypts new objects, unless it is empty. PreviousKeys only decrypt.
	Key          string
	PreviousKeys []string
	Rate         int64 // bytes in a second; 0: no limit
	// NoReadBack limits verification to listings and indexes.
	NoReadBack bool
}
