package programs

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
)

// chain returns the backbone of a compact random protein, in the format PDB.
func chain(seed uint64, residues int) string {
	const bond, radius = 3.8, 60 // in angstroms
	r := rand.New(rand.NewPCG(seed, 0))
	var text strings.Builder
	var x, y, z float64
	for i := 1; i <= residues; i++ {
		dx, dy, dz := r.NormFloat64()-x/radius, r.NormFloat64()-y/radius, r.NormFloat64()-z/radius
		scale := bond / math.Sqrt(dx*dx+dy*dy+dz*dz)
		x += scale * dx
		y += scale * dy
		z += scale * dz
		fmt.Fprintf(&text, "ATOM  %5d  CA  ALA A%4[1]d    %8.3f%8.3f%8.3f\n", i, x, y, z)
	}
	return text.String()
}

// alkanes returns an input of MOPAC for the energies of chains of carbon atoms. An optimisation of their geometry would amplify
// the last bits of sin and cos.
func alkanes(longest int) (text string) {
	for carbons := 4; carbons <= longest; carbons++ {
		text += alkane(carbons)
	}
	return text
}

func alkane(carbons int) string {
	var text strings.Builder
	text.WriteString("AM1 1SCF\nan alkane\n\n C 0 0 0 0 0 0 0 0 0\n C 1.5 1 0 0 0 0 1 0 0\n C 1.5 1 110 1 0 0 2 1 0\n")
	for i := 4; i <= carbons; i++ {
		fmt.Fprintln(&text, " C 1.5 1 110 1 170 1", i-1, i-2, i-3)
	}
	for i := 1; i <= carbons; i++ {
		towards, angles := -1, []int{60, -60}
		if i <= 2 {
			towards = 1
		}
		if i == 1 || i == carbons {
			angles = append(angles, 180)
		}
		for _, angle := range angles {
			fmt.Fprintln(&text, " H 1.1 1 110 1", angle, 1, i, i+towards, i+2*towards)
		}
	}
	return text.String() + "\n"
}

// mixture is an input of Packmol. With molecules instead of ions, their rotation would amplify the last bits of sin and cos.
const mixture = `tolerance 2.0
filetype pdb
output packed.pdb
structure SOD.pdb
  number 1500
  inside box 0. 0. 0. 33. 33. 33.
end structure
structure CLA.pdb
  number 1500
  inside box 0. 0. 0. 33. 33. 33.
end structure
`
