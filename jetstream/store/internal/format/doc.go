// Package format encodes, checks and decodes the content of a block's file: its chunks, their encryption, and the columns.
//
//	file     │ chunk of records │ chunk of records │ chunk of columns │ …
//	chunk    │ head 64 │ payload, compressed, encrypted │ zeros to 4 KiB │
//
// The package knows no stream and opens no file. Its decoders accept any input. A Codec and an Encrypter contain buffers, so each
// goroutine needs its own.
package format
