package gzipped

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// writers has compressors, each of which holds several hundred KiB.
var writers = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(io.Discard, gzip.BestSpeed) // fails only for an unknown level
	return w
}}

// Handler compresses the responses of h for clients that accept it. h must set the content type
// and write a body, and must not set the length.
func Handler(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Add("Vary", "Accept-Encoding")
		if !accepts(r.Header.Get("Accept-Encoding")) {
			h.ServeHTTP(w, r)
			return
		}
		out := &response{ResponseWriter: w, packer: writers.Get().(*gzip.Writer)}
		out.packer.Reset(w)
		h.ServeHTTP(out, r)
		out.WriteHeader(http.StatusOK)
		_ = out.packer.Close() // fails only if the client has disconnected
		out.packer.Reset(io.Discard)
		writers.Put(out.packer)
	})
}

// accepts reports whether the value of Accept-Encoding names gzip with a weight above zero.
func accepts(header string) bool {
	for item := range strings.SplitSeq(strings.ToLower(header), ",") {
		if name, parameter, _ := strings.Cut(item, ";"); strings.TrimSpace(name) == "gzip" {
			weight, err := strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(parameter), "q="), 64)
			return err != nil || weight > 0
		}
	}
	return false
}

// response sets Content-Encoding as late as possible, because http.Error may remove it.
type response struct {
	http.ResponseWriter
	packer *gzip.Writer
	begun  bool
}

func (r *response) WriteHeader(code int) {
	if !r.begun {
		r.begun = true
		r.Header().Set("Content-Encoding", "gzip")
		r.ResponseWriter.WriteHeader(code)
	}
}

func (r *response) Write(b []byte) (int, error) {
	r.WriteHeader(http.StatusOK)
	return r.packer.Write(b)
}
