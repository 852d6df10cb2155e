package vfs

// Sector returns the unit for the length of a write to a file that was opened with Direct. It is the physical
// sector of the device if that is known and smaller than a block, and BlockSize otherwise. Offsets stay multiples
// of BlockSize, so writes to different blocks never share a sector of up to that size.
func Sector(f File) int64 {
	if known, ok := f.(interface{ sector() int64 }); ok {
		return known.sector()
	}
	return BlockSize
}

func validSector(size int64) bool { return size >= 512 && BlockSize%size == 0 }

// SetSector sets the Sector of the files that are opened from now on. A size that no device has means BlockSize.
// The results of Clone and Crash begin with BlockSize again, like a copy on another device.
func (m *Mem) SetSector(size int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sector = size
}

func (f *memFile) sector() int64 {
	if validSector(f.unit) {
		return f.unit
	}
	return BlockSize
}

func (f *faultyFile) sector() int64 { return Sector(f.File) }

// sector asks the system once, and only for files whose users want to know.
func (f *diskFile) sector() int64 {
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
		unit = Sector(f)
	}
	return checkUnits("write", f.Name(), p, off, unit)
}
