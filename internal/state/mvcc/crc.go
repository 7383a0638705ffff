package mvcc

import "hash/crc32"

// crcCombiner computes the CRC-32C of two concatenated pieces of data from their checksums. A CRC
// is a remainder of polynomials over GF(2). Appending n bytes multiplies the first checksum by x^8n
// and adds the second. Lengths of values repeat, so recent powers are cached.
type crcCombiner struct {
	lengths [combinerPowers]uint32
	powers  [combinerPowers]uint32
}

const combinerPowers = 1 << 10

// polyOne is the polynomial 1: the highest bit stands for x^0.
const polyOne = uint32(1) << 31

// append returns the CRC-32C of A followed by B, without reading them: first is the checksum of A, second that of B,
// and length the bytes of B. The factor for each length is cached.
func (c *crcCombiner) append(first, second, length uint32) uint32 {
	if length == 0 {
		return first
	}
	slot := length % combinerPowers
	if c.lengths[slot] != length {
		c.lengths[slot], c.powers[slot] = length, xToThe8(length)
	}
	return polyMul(first, c.powers[slot]) ^ second
}

// polyMul multiplies two polynomials over GF(2), modulo the polynomial of CRC-32C. Each bit is a coefficient, the
// highest that of x^0, so a shift to the right multiplies by x.
func polyMul(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		// Masks take the place of branches, which the processor could not predict.
		product ^= b & -(a >> 31)
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return product
}

// xToThe8 returns the polynomial x^(8n) modulo that of CRC-32C, by repeated squaring. Multiplying a checksum by it
// accounts for n bytes that follow the data. The highest bit stands for x^0, so polyOne>>8 is x^8.
func xToThe8(n uint32) uint32 {
	power, square := polyOne, polyOne>>8
	for ; n != 0; n >>= 1 {
		if n&1 != 0 {
			power = polyMul(power, square)
		}
		square = polyMul(square, square)
	}
	return power
}
