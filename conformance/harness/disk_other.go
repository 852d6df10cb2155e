//go:build !linux

package harness

import "errors"

func shutDown(string) error { return errors.ErrUnsupported }
