package main

import (
	"archive/zip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// writeZip writes an archive for Windows: one folder with peregrine.exe and the documents.
func writeZip(w io.Writer, r release, s stage) (string, error) {
	top, archive := s.archiveName(r), zip.NewWriter(w)
	err := walk(s.local(), func(name string, info fs.FileInfo) error {
		inside, wanted := strings.CutPrefix(name, docs+"/")
		if name == "bin/peregrine" {
			inside, wanted = "peregrine.exe", true
		}
		if !wanted || info.IsDir() {
			return nil
		}
		content, err := os.ReadFile(filepath.Join(s.local(), name))
		if err != nil {
			return err
		}
		header := zip.FileHeader{Name: top + "/" + inside, Method: zip.Deflate, Modified: r.time.UTC()}
		header.SetMode(info.Mode().Perm())
		file, err := archive.CreateHeader(&header)
		if err == nil {
			_, err = file.Write(content)
		}
		return err
	})
	return top + ".zip", errors.Join(err, archive.Close())
}
