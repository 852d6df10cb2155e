package claimstore

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"

	"peregrine/account/operator"
	"peregrine/internal/base/machine"
)

// read returns the content of a file. It refuses files that cannot be tokens.
func (s *Store) read(name string) (string, error) {
	f, err := s.root.OpenFile(name, os.O_RDONLY|machine.PlainFile, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	info, err := f.Stat()
	switch {
	case err != nil:
		return "", err
	case !info.Mode().IsRegular():
		return "", fmt.Errorf("%s is not a file", name)
	case info.Size() > operator.TokenMax:
		return "", fmt.Errorf("%s has %d bytes, more than a token may have", name, info.Size())
	}
	b, err := io.ReadAll(io.LimitReader(f, operator.TokenMax+1))
	if err != nil {
		return "", err
	}
	if len(b) > operator.TokenMax {
		return "", fmt.Errorf("%s has more bytes than a token may have", name)
	}
	return string(b), nil
}

// The names of temporary files differ from those of tokens at both ends.
const (
	temporaryPrefix = ".writing-"
	temporarySuffix = ".tmp"
)

func isTemporary(name string) bool {
	return strings.HasPrefix(name, temporaryPrefix) && strings.HasSuffix(name, temporarySuffix)
}

// write replaces a file as a whole (I2).
func (s *Store) write(name, token string) (err error) {
	temporary := fmt.Sprintf("%s%016x%s", temporaryPrefix, rand.Uint64(), temporarySuffix)
	f, err := s.root.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = s.root.Remove(temporary)
		}
	}()
	if _, err = f.WriteString(token); err == nil {
		err = s.o.sync(f)
	}
	if e := f.Close(); err == nil {
		err = e
	}
	if err != nil {
		return err
	}
	if err = s.root.Rename(temporary, name); err != nil {
		return err
	}
	return s.syncDir()
}

// syncDir syncs the folder, so that new names survive a crash.
func (s *Store) syncDir() error {
	d, err := machine.OpenDir(s.root)
	if err != nil {
		return err
	}
	defer d.Close()
	return s.o.sync(d)
}
