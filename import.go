package peregrine

import (
	"context"
	"errors"
	"fmt"

	"peregrine/internal/base/logging"
	"peregrine/internal/commands/storeimport"
	"peregrine/internal/formats/natsstore"
	"peregrine/internal/formats/storedir"
	"peregrine/jetstream"
)

// importData converts the data of nats-server, if the directory has no other.
func (o *Options) importData(js *jetstream.Options, log *logging.Logger) error {
	if js == nil {
		return nil
	}
	contents, err := storedir.Find(js.Dir, js.TemporaryDir)
	if !errors.Is(err, storedir.ErrForeign) {
		return nil // the start of JetStream reports any other problem
	}
	if !o.Import {
		return fmt.Errorf("%w; a program can set Options.Import instead", err)
	}
	js = new(*js)
	js.Dir = contents.Dir
	log.Noticef("Importing the data of nats-server in %s", js.Dir)
	var firstLoss string
	report, err := storeimport.Run(context.Background(), storeimport.Options{
		Server: js, AcceptLoss: o.ImportAcceptLoss,
		Progress: func(int64, int64, string) {},
		Found: func(f natsstore.Finding) {
			if !f.Loss {
				log.Noticef("Import: %s: %s", f.Path, f.Text)
				return
			}
			log.Errorf("Import: LOST: %s: %s", f.Path, f.Text)
			if firstLoss == "" {
				firstLoss = f.Path + ": " + f.Text
			}
		},
	})
	if errors.Is(err, storeimport.ErrLoss) {
		err = fmt.Errorf("%w (%s); Options.ImportAcceptLoss imports the rest", err, firstLoss)
	}
	if err != nil {
		return fmt.Errorf("importing %s: %w", js.Dir, err)
	}
	log.Noticef("Imported and verified %d streams in %s", len(report.Streams), report.Data)
	return nil
}
