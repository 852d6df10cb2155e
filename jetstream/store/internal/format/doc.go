// Package format encodes, checks and decodes the stored forms of messages: records, their chunks, the encryption, the columns of
// a block, and the references by which the log names a record in a block's file. It also declares Seq, Message and Log.
//
//	file     │ chunk of records │ chunk of records │ chunk of columns │ …
//	chunk    │ head 64 │ payload, compressed, encrypted │ zeros to 4 KiB │
//	record   │ head 32 │ subject │ header │ payload │ sum │
//
// The package knows no stream and opens no file. Its decoders accept any input. A Codec and an Encrypter contain buffers, so each
// goroutine needs its own.
package format
