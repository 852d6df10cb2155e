package migrate

import (
	"context"
	"encoding/json"
)

// Send makes one new stream from a feed. write calls add for each record with a function that appends it, and returns the
// last records. The target never replaces a stream, and drops the new one after an error.
func Send(ctx context.Context, to Endpoint, name string, config json.RawMessage,
	write func(add func(appendTo func([]byte) []byte) error) (last []byte, err error)) error {
	target, err := connect(ctx, "target", to)
	if err != nil {
		return err
	}
	defer target.Close()
	if err := target.checkJetStream(); err != nil {
		return err
	}
	u, err := openUpload(target, name, config)
	if err != nil {
		return err
	}
	last, err := write(u.add)
	if err != nil {
		u.abandon()
		return err
	}
	return u.complete(last)
}
