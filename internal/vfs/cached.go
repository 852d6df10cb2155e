package vfs

// ReadCached fills p from the page cache, and never waits for the disk. It returns false if the
// system does not have all of these bytes in memory, or cannot tell. The file must not be closed
// at the same time.
func ReadCached(f File, p []byte, off int64) bool {
	d, ok := f.(*diskFile)
	return ok && !d.aligned && !d.closed.Load() && readCached(d.fd, p, off)
}
