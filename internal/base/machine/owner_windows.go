package machine

import "os"

// Separate reports whether a folder in dir cannot have a sibling on its own disk. A junction or a mounted volume is
// no directory for Lstat.
func Separate(folder, _ string) bool {
	info, err := os.Lstat(folder)
	return err != nil || !info.IsDir()
}

// GiveTo does nothing, because new files inherit the permissions of their folder.
func GiveTo(_, _ string) error { return nil }
