#include "textflag.h"

// A byte is a delimiter if the unsigned maximum of it and a space (V16) is a space.
// A delimiter then becomes the bit for its place among eight bytes (V17).
#define MARK16(v) \
	VUMAX V16.B16, v.B16, v.B16; \
	VCMEQ V16.B16, v.B16, v.B16; \
	VAND  V17.B16, v.B16, v.B16

// func delimiters(p *[window]byte) (low, high uint64)
TEXT ·delimiters(SB), NOSPLIT, $0-24
	MOVD   p+0(FP), R0
	VLD1.P 64(R0), [V0.B16, V1.B16, V2.B16, V3.B16]
	VLD1   (R0), [V4.B16, V5.B16, V6.B16, V7.B16]
	VMOVI  $0x20, V16.B16
	MOVD   $0x8040201008040201, R1
	VDUP   R1, V17.D2
	MARK16(V0)
	MARK16(V1)
	MARK16(V2)
	MARK16(V3)
	MARK16(V4)
	MARK16(V5)
	MARK16(V6)
	MARK16(V7)

	// Three rounds of pairwise additions join each eight bytes into one.
	VADDP V1.B16, V0.B16, V0.B16
	VADDP V3.B16, V2.B16, V2.B16
	VADDP V5.B16, V4.B16, V4.B16
	VADDP V7.B16, V6.B16, V6.B16
	VADDP V2.B16, V0.B16, V0.B16
	VADDP V6.B16, V4.B16, V4.B16
	VADDP V4.B16, V0.B16, V0.B16
	VMOV  V0.D[0], R1
	VMOV  V0.D[1], R2
	MOVD  R1, low+8(FP)
	MOVD  R2, high+16(FP)
	RET
