package machine

import "os"

// Separate reports whether a folder in dir cannot have a sibling on its own disk. A junction or a mounted volume is
// no directory for Lstat.
func Separate(folder, _ string) bool {
	info, err := os.Lstat(folder)
	return err != nil || !info.IsDir()
}

// Mounted reports whether a folder is a junction, a link or a mounted volume.
func Mounted(folder string) bool {
	info, err := os.Lstat(folder)
	return err == nil && !info.IsDir()
}

// Owned is true for all files, because each user has a temporary directory of its own.
func Owned(string) bool { return true }

// GiveTo does nothing, because new files inherit the permissions of their folder.
func GiveTo(_, _ string) error { return nil }
