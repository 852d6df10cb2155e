package storedir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"peregrine/internal/base/machine"
)

// ErrUnreadable means that a store_dir cannot be examined.
var ErrUnreadable = errors.New("cannot read the folder")

// Find returns the store_dir with a server's data, and the reason why the server cannot start. If dir is a default, temporary is the
// default of nats-server and of versions before 0.4, and data there counts too. Otherwise temporary is "".
// Errors: ErrForeign, ErrUnreadable and others.
func Find(dir, temporary string) (Contents, error) {
	if dir == "" {
		return Contents{Dir: temporary}, fmt.Errorf("JetStream has no folder for its data, because this user has no home directory: "+
			"set store_dir, or use -sd. If %s has streams, move its content there first", temporary)
	}
	c, err := Look(dir)
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrUnreadable, err)
	} else if err = c.check(); err == nil && temporary != "" {
		c, err = c.orTemporary(temporary)
	}
	if err != nil {
		return c, fmt.Errorf("JetStream in %s: %w", c.Data, err)
	}
	return c, nil
}

// orTemporary chooses between the sound contents c and those of the temporary store_dir. A volume or link in the place of that
// store_dir stays in use, because it may be the only lasting storage of a container.
func (c Contents) orTemporary(dir string) (Contents, error) {
	old, err := Look(dir)
	if err != nil || sameFolder(old.Data, c.Data) { // an unreadable folder belongs to the server of another user
		return c, nil
	}
	native := filepath.Join(dir, Native)
	mounted := machine.Mounted(dir) || machine.Mounted(native)
	switch {
	case old.ours() && c.ours():
		return c, fmt.Errorf("%s has data of Peregrine too: move one of the two away, or choose one with store_dir", old.Data)
	case c.ours() && old.Foreign:
		if err := c.checkBeside(native); err != nil {
			return old, fmt.Errorf("%w. To ignore the temporary directory, set store_dir to %s", err, c.Dir)
		}
		return c, nil
	case c.ours():
		return c, nil
	case old.ours() && !mounted && !machine.Owned(old.Data):
		return old, errors.New("this data belongs to another user: start the server as that user, or set store_dir")
	case old.ours():
		old.Temporary = !mounted
		return old, old.check()
	case old.occupied:
		return old, fmt.Errorf("%w. To start without them, set store_dir", old.check())
	case mounted:
		return old, old.check()
	}
	return c, nil
}

func sameFolder(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}
