//go:build !linux

package probe

import "errors"

var errSmallDisk = errors.New("the scenarios with a small disk run only on Linux")

func FileSystemBytes(string) (int64, error) { return 0, errSmallDisk }

func MountSmallDisk(string, string, int64) (string, func(), error) { return "", nil, errSmallDisk }
