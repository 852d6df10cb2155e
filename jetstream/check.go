package jetstream

import (
	"fmt"

	"peregrine/internal/formats/storedir"
	"peregrine/internal/vfs"
	"peregrine/jetstream/engine"
)

// CheckKey returns ErrKey if the data directory is encrypted with another key. It changes nothing, and takes no lock. A directory
// that is missing or unreadable is no error.
func (o *Options) CheckKey() error {
	contents, _ := storedir.Find(o.Dir, o.TemporaryDir)
	disk, err := vfs.OpenDisk(contents.Data, vfs.DiskOptions{ReadOnly: true})
	if err != nil {
		return nil
	}
	if catalog, err := engine.InspectCatalog(disk, o.CatalogKeys()); err == nil && catalog.Locked && catalog.Generation == 0 {
		return fmt.Errorf("JetStream in %s: %w", contents.Data, ErrKey)
	}
	return nil
}
