//go:build nfpm

package main

import (
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	"github.com/goreleaser/nfpm/v2/rpm"
)

const description = `NATS server with JetStream
Peregrine works with the clients, tools and configuration files of nats-server,
and needs a fraction of its CPU time under load.`

// compression is the one that every dpkg and rpm can read. Level 9 takes three times as long, for files that are 0.2 % smaller.
const compression = "gzip:6"

func init() {
	packagers["deb"] = withNFPM(deb.Default)
	packagers["rpm"] = withNFPM(rpm.DefaultRPM)
}

func withNFPM(format nfpm.Packager) packager {
	return func(w io.Writer, r release, s stage) (string, error) {
		contents, err := listContents(filepath.Join(s.dir, "usr"))
		if err != nil {
			return "", err
		}
		info := nfpm.WithDefaults(&nfpm.Info{
			Name: "peregrine", Version: r.version, Release: r.number, MTime: r.time, Arch: strings.Replace(s.arch, "armhf", "arm7", 1),
			Description: description, Maintainer: "Peregrine developers", License: "Apache-2.0", Section: "net", Priority: "optional",
			DisableGlobbing: true,
			Overridables: nfpm.Overridables{
				Contents: contents,
				Scripts: nfpm.Scripts{
					PostInstall: "packaging/scripts/prepare-service",
					PreRemove:   "packaging/scripts/stop-service",
					PostRemove:  "packaging/scripts/reload-units",
				},
				Deb: nfpm.Deb{Compression: compression},
				// The default of BuildHost would publish the name of this machine.
				RPM: nfpm.RPM{Compression: compression, BuildHost: "localhost"},
			},
		})
		return format.ConventionalFileName(info), format.Package(info, w)
	}
}

// listContents lists the files below root, and the folders that belong to Peregrine alone. The data folder is no part of a
// package, so a removal keeps it.
func listContents(root string) (contents files.Contents, err error) {
	err = walk(root, func(name string, info fs.FileInfo) error {
		c := &files.Content{Source: filepath.Join(root, name), Destination: "/" + name}
		switch {
		case info.IsDir() && !strings.Contains(name, "/peregrine"):
			return nil
		case info.IsDir():
			c.Source, c.Type = "", files.TypeDir
		case strings.HasPrefix(name, "etc/"):
			c.Type = files.TypeConfigNoReplace
		}
		contents = append(contents, c)
		return nil
	})
	return contents, err
}
