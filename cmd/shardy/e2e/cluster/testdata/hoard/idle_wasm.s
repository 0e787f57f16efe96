#include "textflag.h"

#define N1 Nop; Nop; Nop; Nop; Nop; Nop; Nop; Nop; Nop; Nop
#define N2 N1; N1; N1; N1; N1; N1; N1; N1; N1; N1
#define N3 N2; N2; N2; N2; N2; N2; N2; N2; N2; N2
#define N4 N3; N3; N3; N3; N3; N3; N3; N3; N3; N3

TEXT ·idle(SB), NOSPLIT, $0-0
	N4; N4; N4; N4; N4; N4
	RET
