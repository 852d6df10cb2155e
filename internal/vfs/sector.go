package vfs

// ValidSector reports whether a device can have sectors of this size in bytes.
func ValidSector(size int64) bool { return size >= 512 && BlockSize%size == 0 }

// Sector asks the system once, and only for files whose users want to know.
func (f *diskFile) Sector() int64 {
	if f.unit.Load() == 0 {
		unit := int64(BlockSize)
		if f.Direct() {
			unit = sectorOf(f.fd)
		}
		f.unit.Store(unit)
	}
	return f.unit.Load()
}

// CheckWrite is like CheckAligned, but the length may be a multiple of the file's Sector.
func CheckWrite(f File, p []byte, off int64) error {
	unit := int64(BlockSize)
	if len(p)%BlockSize != 0 {
		unit = f.Sector()
	}
	return checkUnits("write", f.Name(), p, off, unit)
}
