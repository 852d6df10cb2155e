//go:build !unix

package storeimport

func separate(native, dir string) bool { return false }

func giveTo(dir, model string) error { return nil }
