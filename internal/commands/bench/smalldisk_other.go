//go:build !linux

package bench

import "errors"

var errSmallDisk = errors.New("the scenarios with a small disk run only on Linux")

func fileSystemBytes(string) (int64, error) { return 0, errSmallDisk }

func mountSmallDisk(string, string) (string, func(), error) { return "", nil, errSmallDisk }
