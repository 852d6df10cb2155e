package main

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	imageUser   = 10001
	imageState  = "var/lib/peregrine"
	imageConfig = "etc/peregrine/peregrine.conf"
	mediaType   = "application/vnd.oci.image."
)

// imageArches are the architectures that get an image. Go, Debian and OCI have the same names for them.
var imageArches = []string{"amd64", "arm64"}

type object = map[string]any

// imageSettings repeats the last stage of packaging/Dockerfile. "make containers" compares the two.
var imageSettings = object{
	"Env":          []string{"STATE_DIRECTORY=/" + imageState},
	"Volumes":      object{"/" + imageState: object{}},
	"User":         fmt.Sprint(imageUser, ":", imageUser),
	"ExposedPorts": object{"4222/tcp": object{}, "8222/tcp": object{}},
	"Entrypoint":   []string{"/peregrine"},
	"Cmd":          []string{"-c", "/" + imageConfig},
	"Healthcheck": object{
		"Test":     []string{"CMD", "/peregrine", "healthcheck", "http://127.0.0.1:8222"},
		"Interval": 10 * time.Second, "Timeout": 6 * time.Second, "StartPeriod": 5 * time.Second, "Retries": 3,
	},
}

// An entry is a member of a tar archive. The name of a folder ends in a slash.
type entry struct {
	name    string
	content []byte
	mode    int64
	owner   int
}

// writeImage writes a container image with one layer, as a tar archive in the OCI image layout. The archive also has the file
// manifest.json, which Docker's own format needs. The layer is not compressed; a push to a registry does that.
func writeImage(w io.Writer, r release, s stage) (string, error) {
	layer, err := imageLayer(r, s)
	if err != nil {
		return "", err
	}
	entries := []entry{{name: "blobs/", mode: 0o755}, {name: "blobs/sha256/", mode: 0o755}}
	add := func(name string, content []byte) {
		entries = append(entries, entry{name: name, content: content, mode: 0o644})
	}
	addBlob := func(kind string, content []byte) (descriptor object, path string) {
		sum := fmt.Sprintf("%x", sha256.Sum256(content))
		add("blobs/sha256/"+sum, content)
		return object{"mediaType": mediaType + kind, "digest": "sha256:" + sum, "size": len(content)}, "blobs/sha256/" + sum
	}
	encode := func(value any) []byte {
		text, failure := json.Marshal(value)
		err = errors.Join(err, failure)
		return text
	}

	files, filesPath := addBlob("layer.v1.tar", layer)
	config, configPath := addBlob("config.v1+json", encode(object{
		"created": r.time.UTC(), "os": s.system, "architecture": s.arch, "config": imageSettings,
		"rootfs":  object{"type": "layers", "diff_ids": []any{files["digest"]}},
		"history": []object{{"created": r.time.UTC(), "created_by": "make package"}},
	}))
	manifest, _ := addBlob("manifest.v1+json", encode(object{
		"schemaVersion": 2, "mediaType": mediaType + "manifest.v1+json", "config": config, "layers": []object{files},
	}))
	// The host keeps a client from taking the image for one of a public registry.
	name := "localhost/peregrine:" + r.version
	manifest["platform"] = object{"os": s.system, "architecture": s.arch}
	manifest["annotations"] = object{"org.opencontainers.image.ref.name": name, "io.containerd.image.name": name}
	add("index.json", encode(object{"schemaVersion": 2, "mediaType": mediaType + "index.v1+json", "manifests": []object{manifest}}))
	add("manifest.json", encode([]object{{"Config": configPath, "RepoTags": []string{name}, "Layers": []string{filesPath}}}))
	add("oci-layout", encode(object{"imageLayoutVersion": "1.0.0"}))
	return s.archiveName(r) + ".oci.tar", errors.Join(err, writeEntries(w, r, entries))
}

// imageLayer returns the files of the image as a tar archive.
func imageLayer(r release, s stage) ([]byte, error) {
	if r.certificates == "" {
		return nil, errors.New("no certificates of public authorities: name their file with CERTIFICATES=")
	}
	var entries []entry
	for folder := range strings.FieldsSeq("etc etc/peregrine etc/ssl etc/ssl/certs var var/lib") {
		entries = append(entries, entry{name: folder + "/", mode: 0o755})
	}
	entries = append(entries, entry{name: imageState + "/", mode: 0o755, owner: imageUser})
	for _, file := range []struct {
		name, source string
		mode         int64
	}{
		{"peregrine", filepath.Join(s.local(), "bin/peregrine"), 0o755},
		{imageConfig, filepath.Join(s.local(), docs, "packaging/image.conf"), 0o644},
		{"etc/ssl/certs/ca-certificates.crt", r.certificates, 0o644},
		{"LICENSE", filepath.Join(s.local(), docs, "LICENSE"), 0o644},
		{"THIRD-PARTY-LICENSES.txt", filepath.Join(s.local(), docs, "THIRD-PARTY-LICENSES.txt"), 0o644},
	} {
		content, err := os.ReadFile(file.source)
		if err != nil {
			return nil, err
		}
		entries = append(entries, entry{name: file.name, content: content, mode: file.mode})
	}
	var layer bytes.Buffer
	err := writeEntries(&layer, r, entries)
	return layer.Bytes(), err
}

func writeEntries(w io.Writer, r release, entries []entry) error {
	archive := tar.NewWriter(w)
	for _, e := range entries {
		header := tar.Header{Name: e.name, Size: int64(len(e.content)), Mode: e.mode, Uid: e.owner, Gid: e.owner, ModTime: r.time}
		if err := archive.WriteHeader(&header); err != nil {
			return err
		}
		if _, err := archive.Write(e.content); err != nil {
			return err
		}
	}
	return archive.Close()
}
