package loop

// ReadFD and WriteFD are the system calls of the loop, for use by engines.
func ReadFD(fd int, b []byte) (n int, err error)      { return read(fd, b) }
func WriteFD(fd int, iov [][]byte) (n int, err error) { return writev(fd, iov) }

// CloseFD closes a descriptor that does not belong to a loop.
func CloseFD(fd int) { closeFD(fd) }
