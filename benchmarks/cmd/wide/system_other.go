//go:build !linux

package main

import (
	"io"
	"time"
)

// Nothing calls these functions, because the command refuses to run without Linux.

type socket io.ReadWriteCloser

func dialSocket(int) socket    { return nil }
func sleep(time.Duration)      {}
func monotonic() time.Duration { return 0 }
