#include "textflag.h"

// A byte is a delimiter if the unsigned maximum of it and a space (X0) is a space.
#define MARK16(at, to) \
	MOVOU    at(SI), X1; \
	PMAXUB   X0, X1;     \
	PCMPEQB  X0, X1;     \
	PMOVMSKB X1, to

// MARK64 leaves the bits of 64 bytes in AX.
#define MARK64(a, b, c, d) \
	MARK16(a, AX); \
	MARK16(b, BX); \
	MARK16(c, CX); \
	MARK16(d, DX); \
	SHLQ $16, BX;  \
	SHLQ $32, CX;  \
	SHLQ $48, DX;  \
	ORQ  BX, AX;   \
	ORQ  DX, CX;   \
	ORQ  CX, AX

// func delimiters(p *[window]byte) (low, high uint64)
TEXT ·delimiters(SB), NOSPLIT, $0-24
	MOVQ       p+0(FP), SI
	MOVQ       $0x2020202020202020, AX
	MOVQ       AX, X0
	PUNPCKLQDQ X0, X0
	MARK64(0, 16, 32, 48)
	MOVQ       AX, low+8(FP)
	MARK64(64, 80, 96, 112)
	MOVQ       AX, high+16(FP)
	RET
