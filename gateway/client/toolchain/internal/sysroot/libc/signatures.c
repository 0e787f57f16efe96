// `shardy cc` fills this array after the link, with a number for the type of each function whose address is taken.
unsigned char __shardy_variants[1 << 15];
