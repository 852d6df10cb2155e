package assembly

import (
	"fmt"
	"os"

	"peregrine/internal/config"
	"peregrine/internal/protocols/objectstore"
	"peregrine/internal/seams/objects"
)

// Backup converts the block backup, which may be nil. It makes no request.
func Backup(b *config.Backup) (*objects.Backup, error) {
	if b == nil {
		return nil, nil
	}
	store, repository, err := objectstore.Open(objectstore.Options{
		To: b.To, Endpoint: b.Endpoint, Region: b.Region, Authorities: b.Authorities, CredentialsFile: b.CredentialsFile,
		Instance: b.Credentials == "instance", Getenv: os.Getenv,
		Addressing: b.Addressing, Encryption: b.ServerSideEncryption, KMSKeyID: b.KMSKeyID, StorageClass: b.StorageClass,
	})
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	return &objects.Backup{Repository: repository, Store: store, Every: b.Every, Keep: b.Keep, Key: b.Key, PreviousKeys: b.PrevKeys,
		Rate: b.MaxRate, NoReadBack: b.NoReadBack}, nil
}
