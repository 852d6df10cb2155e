//go:build unix

package claimstore

import "syscall"

func makePipe(name string) error { return syscall.Mkfifo(name, 0o600) }
