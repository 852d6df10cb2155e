package bootstrap

import (
	"errors"
	"io/fs"

	"peregrine/internal/vfs"
)

// acceptName is the file with which an operator accepts an outdated directory.
const acceptName = "accept-outdated"

// OutdatedAdvice lists an operator's choices for an outdated directory.
const OutdatedAdvice = "attach the right volume. If that is lost, start this server with an empty store_dir, or create the file " +
	acceptName + " beside identity.a and restart this server. Streams with one replica then stay offline, or lose their newer messages"

var errOutdated = errors.New("an earlier start has found this data directory outdated; " + OutdatedAdvice +
	" (see docs/operations.md#a-directory-is-outdated)")

// CheckOutdated refuses an outdated directory, because a supervisor restarts a server without anybody's decision.
// It removes an operator's acceptance, so that counts once.
func CheckOutdated(disk vfs.FS, id *Identity) error {
	if !id.Outdated {
		return nil
	}
	err := disk.Remove(acceptName)
	if errors.Is(err, fs.ErrNotExist) {
		return errOutdated
	}
	return err
}
