// Package birth tells when a file was created. Unlike the inode, that time tells a copy on a fresh volume from its original.
package birth
