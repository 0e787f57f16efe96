// Solves one sudoku per line. A line has 81 digits, with 0 or a dot for an empty cell.
use std::io::{self, BufRead, Write};

/// Returns a bit mask of the digits that are allowed in a cell.
fn free(grid: &[u8], at: usize) -> u16 {
    let (row, column) = (at / 9, at % 9);
    let mut free = 0b11_1111_1110;
    for i in 0..9 {
        let corner = (row / 3 * 3 + i / 3) * 9 + column / 3 * 3 + i % 3;
        for other in [row * 9 + i, i * 9 + column, corner] {
            free &= !(1 << grid[other]);
        }
    }
    free
}

/// Solves the grid by backtracking, starting at the cell with the fewest candidates.
fn solve(grid: &mut [u8]) -> bool {
    let open = (0..81).filter(|&at| grid[at] == 0).min_by_key(|&at| free(grid, at).count_ones());
    let at = match open {
        None => return true,
        Some(at) => at,
    };
    let choices = free(grid, at);
    for digit in 1..10 {
        if choices >> digit & 1 == 1 {
            grid[at] = digit;
            if solve(grid) {
                return true;
            }
        }
    }
    grid[at] = 0;
    false
}

fn main() -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    for line in io::stdin().lock().lines() {
        let line = line?;
        let mut grid: Vec<u8> = line.trim().bytes().map(|c| if c == b'.' { 0 } else { c.wrapping_sub(b'0') }).collect();
        if grid.len() != 81 || grid.iter().any(|&digit| digit > 9) {
            writeln!(out, "not a sudoku")?;
        } else if solve(&mut grid) {
            writeln!(out, "{}", grid.iter().map(|digit| digit.to_string()).collect::<String>())?;
        } else {
            writeln!(out, "no solution")?;
        }
    }
    out.flush()
}
