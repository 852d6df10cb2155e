package jetstream

import (
	"errors"
	"fmt"

	"peregrine/internal/vfs"
	"peregrine/jetstream/engine"
)

// advise adds to an error of opening the data directory what the operator can do.
func advise(err error) error {
	var locked *vfs.LockError
	switch {
	case errors.Is(err, engine.ErrKey):
		return ErrKey
	case errors.As(err, &locked) && locked.Shared:
		return fmt.Errorf("a command \"peregrine store\" uses this folder (%w): start the server when the command has ended", locked)
	case locked != nil:
		return fmt.Errorf("another server uses this folder (%w): stop that server, or give each server a store_dir of its own (-sd DIR)", locked)
	case errors.Is(err, engine.ErrLogLost):
		return fmt.Errorf("%w; the folder \"log\" was removed or replaced: restore the whole directory from a backup, or move the "+
			"directory away to start without its streams (\"peregrine store dump\" still reads their messages)", err)
	case errors.Is(err, engine.ErrCorrupt):
		return fmt.Errorf("%w; \"peregrine store check\" lists the damage: restore the whole directory from a backup, or move the "+
			"directory away to start without its streams", err)
	}
	return err
}
