package vfs

// ReadCached fills p from the page cache. missing means that the system lacks some of these bytes, and may have begun to read them.
// Both results are false if the system cannot tell. ReadCached waits for no data, but may wait for room in the queue of a stalled
// device. The file must not be closed at the same time.
func ReadCached(f File, p []byte, off int64) (read, missing bool) {
	d, ok := f.(*diskFile)
	if !ok || d.aligned || d.closed.Load() {
		return false, false
	}
	return readCached(d.fd, p, off)
}

// watchedMin is the least part of a file that Watch covers. A file may grow after the call.
const watchedMin = 16 << 20

// Watch prepares a file for ReadResident, where the system allows that. It may wait for the disk. No other goroutine may use the file
// at the same time.
func Watch(f File) {
	d, ok := f.(*diskFile)
	if !ok || d.watched != nil || d.aligned || d.closed.Load() || !prepareWatch(d.fd) {
		return
	}
	if size, err := d.Size(); err == nil {
		d.watched, _ = d.mapCounted(max(2*size, watchedMin))
	}
}

// ReadResident is ReadCached for a caller that must never wait. It first asks whether the pages are in memory, which starts no read
// of the device. It returns false unless Watch was called.
func ReadResident(f File, p []byte, off int64) bool {
	d, ok := f.(*diskFile)
	if !ok || d.closed.Load() || !resident(pagesOf(d.watched, off, len(p))) {
		return false
	}
	read, _ := readCached(d.fd, p, off)
	return read
}
