package main

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A text stands in for the program of each architecture. "make containers" runs the real image of this machine.
func TestImage(t *testing.T) {
	for _, arch := range []string{"amd64", "arm64"} {
		s := openStage(filepath.Join(t.TempDir(), "linux-"+arch))
		r := release{version: "1.2.3", number: "4", time: undated, certificates: filepath.Join(s.dir, "roots")}
		for _, name := range []string{
			"roots", "local/usr/local/bin/peregrine", "local/usr/local/" + docs + "/packaging/image.conf",
			"local/usr/local/" + docs + "/LICENSE", "local/usr/local/" + docs + "/THIRD-PARTY-LICENSES.txt",
		} {
			path := filepath.Join(s.dir, name)
			check(t, os.MkdirAll(filepath.Dir(path), 0o700))
			check(t, os.WriteFile(path, []byte(filepath.Base(name)+" for "+arch), 0o600))
		}
		var archive, again bytes.Buffer
		name, err := writeImage(&archive, r, s)
		check(t, err)
		_, err = writeImage(&again, r, s)
		check(t, err)
		if name != "peregrine-1.2.3-4-linux-"+arch+".oci.tar" || !bytes.Equal(archive.Bytes(), again.Bytes()) {
			t.Errorf("%s has a wrong name, or other bytes at each run", name)
		}

		type descriptor struct {
			Digest string
			Size   int
		}
		layout := unpack(t, archive.Bytes())
		blob := func(d descriptor) []byte {
			content := layout["blobs/"+strings.Replace(d.Digest, ":", "/", 1)].content
			if len(content) != d.Size || fmt.Sprintf("sha256:%x", sha256.Sum256(content)) != d.Digest {
				t.Fatalf("%s has no blob %v", name, d)
			}
			return content
		}
		var image struct { // of the index, the manifest and the configuration
			Manifests, Layers []descriptor
			Config            descriptor
			OS, Architecture  string
			RootFS            struct {
				DiffIDs []string `json:"diff_ids"`
			}
		}
		check(t, json.Unmarshal(layout["index.json"].content, &image))
		check(t, json.Unmarshal(blob(image.Manifests[0]), &image))
		check(t, json.Unmarshal(blob(image.Config), &image))
		if image.OS != "linux" || image.Architecture != arch || !slices.Equal(image.RootFS.DiffIDs, []string{image.Layers[0].Digest}) {
			t.Errorf("%s describes %+v", name, image)
		}
		files := unpack(t, blob(image.Layers[0]))
		if program := files["peregrine"]; string(program.content) != "peregrine for "+arch || program.mode != 0o755 {
			t.Errorf("the program is %+v", program)
		}
		if string(files["etc/ssl/certs/ca-certificates.crt"].content) != "roots for "+arch || files["var/lib/peregrine/"].owner != 10001 {
			t.Errorf("the certificates are missing, or the server cannot write: %+v", files)
		}

		r.certificates = ""
		if _, err := writeImage(io.Discard, r, s); err == nil {
			t.Error("an image without certificates is accepted")
		}
	}
}

func TestOnlySomePlatformsGetAnImage(t *testing.T) {
	for platform, want := range map[string]bool{"linux-amd64": true, "linux-arm64": true, "linux-armhf": false, "darwin-arm64": false} {
		if got := openStage(platform).formats([]string{"deb", "oci"}); slices.Contains(got, "oci") != want {
			t.Errorf("%s gets %v", platform, got)
		}
	}
}

func unpack(t *testing.T, archive []byte) map[string]entry {
	t.Helper()
	entries := map[string]entry{}
	for r := tar.NewReader(bytes.NewReader(archive)); ; {
		header, err := r.Next()
		if err == io.EOF {
			return entries
		}
		check(t, err)
		content, err := io.ReadAll(r)
		check(t, err)
		entries[header.Name] = entry{content: content, mode: header.Mode, owner: header.Uid}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
