package vfs

func validSector(size int64) bool { return size >= 512 && BlockSize%size == 0 }

// SetSector sets the Sector of the files that are opened from now on. A size that no device has means BlockSize.
// The results of Clone and Crash begin with BlockSize again, like a copy on another device.
func (m *Mem) SetSector(size int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sector = size
}

func (f *memFile) Sector() int64 {
	if validSector(f.unit) {
		return f.unit
	}
	return BlockSize
}

func (*overlayFile) Sector() int64 { return BlockSize }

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

// checkWrite is like checkAligned, but the length may be a multiple of the file's Sector.
func checkWrite(f File, p []byte, off int64) error {
	unit := int64(BlockSize)
	if len(p)%BlockSize != 0 {
		unit = f.Sector()
	}
	return checkUnits("write", f.Name(), p, off, unit)
}
