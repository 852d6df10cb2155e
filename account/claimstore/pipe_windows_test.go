package claimstore

import "os"

// makePipe makes a folder, because a folder of Windows cannot contain a pipe.
func makePipe(name string) error { return os.Mkdir(name, 0o700) }
