//go:build !linux

package birth

// Of returns 0, which means that the time is unknown.
func Of(string) int64 { return 0 }
