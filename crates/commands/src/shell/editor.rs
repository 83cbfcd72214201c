//! A line editor with history and the common readline keys.
const PROMPT: &str = "zoolog> ";
/// How many lines are remembered.
const HISTORY_MAX: usize = 1000;

/// Reads one key. Arrows and the like are given as the control characters that do the same.
pub(super) fn read_key(mut next: impl FnMut() -> Option<u8>) -> Option<char> {
    let first = next()?;
    if first != 0x1b {
        let mut bytes = vec![first];
        for _ in 1..first.leading_ones().min(4) {
            bytes.push(next()?);
        }
        return String::from_utf8_lossy(&bytes).chars().next();
    }
    if !matches!(next()?, b'[' | b'O') {
        return Some('\0');
    }
    let begin = next()?;
    let mut end = begin;
    while !(0x40..=0x7e).contains(&end) {
        end = next()?;
    }
    Some(match (begin, end) {
        (_, b'A') => control('P'),
        (_, b'B') => control('N'),
        (_, b'C') => control('F'),
        (_, b'D') => control('B'),
        (_, b'H') | (b'1' | b'7', b'~') => control('A'),
        (_, b'F') | (b'4' | b'8', b'~') => control('E'),
        (b'3', b'~') => DELETE,
        _ => '\0',
    })
}

/// The key Delete, which unlike Ctrl-D ends nothing.
const DELETE: char = control('X');

const fn control(letter: char) -> char {
    (letter as u8 & 0x1f) as char
}

/// The result of a key press.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Editing,
    Complete,
    Dropped,
    Line(String),
    End,
}

#[derive(Debug, Default)]
pub(super) struct Editor {
    line: Vec<char>,
    cursor: usize,
    history: Vec<Vec<char>>,
    /// How many lines back the one is that is shown.
    back: usize,
}

impl Editor {
    pub(super) fn press(&mut self, key: char) -> Outcome {
        let letter = if key.is_ascii_control() { char::from(key as u8 ^ 0x40) } else { '\0' };
        match letter {
            'M' | 'J' => return Outcome::Line(self.finish()),
            'I' => return Outcome::Complete,
            'D' if self.line.is_empty() => return Outcome::End,
            'C' => {
                self.recall(0);
                return Outcome::Dropped;
            }
            'A' => self.cursor = 0,
            'E' => self.cursor = self.line.len(),
            'B' => self.cursor = self.cursor.saturating_sub(1),
            'F' => self.cursor = self.line.len().min(self.cursor + 1),
            'P' => self.recall(self.history.len().min(self.back + 1)),
            'N' => self.recall(self.back.saturating_sub(1)),
            'H' | '?' => self.cut(self.cursor.saturating_sub(1), self.cursor),
            'D' | 'X' => self.cut(self.cursor, self.line.len().min(self.cursor + 1)),
            'U' => self.cut(0, self.cursor),
            'K' => self.cut(self.cursor, self.line.len()),
            'W' => {
                let before = self.before_cursor();
                let kept = before.trim_end().trim_end_matches(|c: char| !c.is_whitespace());
                self.cut(kept.chars().count(), self.cursor);
            }
            _ => self.insert(key.encode_utf8(&mut [0; 4])),
        }
        Outcome::Editing
    }

    pub(super) fn insert(&mut self, text: &str) {
        for c in text.chars().filter(|c| !c.is_control()) {
            self.line.insert(self.cursor, c);
            self.cursor += 1;
        }
    }

    pub(super) fn before_cursor(&self) -> String {
        self.line[..self.cursor].iter().collect()
    }

    /// The output that redraws the line. A line that is too long scrolls horizontally.
    pub(super) fn drawing(&self, columns: usize) -> String {
        let room = columns.saturating_sub(PROMPT.len() + 1).max(1);
        let first = self.cursor.saturating_sub(room);
        let shown = |end: usize| self.line[first..end].iter().collect::<String>();
        format!(
            "\r{PROMPT}{}\x1b[K\r{PROMPT}{}",
            shown(self.line.len().min(first + room)),
            shown(self.cursor)
        )
    }

    fn cut(&mut self, from: usize, to: usize) {
        self.line.drain(from..to);
        self.cursor = from;
    }

    fn recall(&mut self, back: usize) {
        self.line = self.history.get(self.history.len() - back).cloned().unwrap_or_default();
        (self.cursor, self.back) = (self.line.len(), back);
    }

    fn finish(&mut self) -> String {
        let text = self.line.iter().collect();
        if !self.line.is_empty() && self.history.last() != Some(&self.line) {
            self.history.drain(..self.history.len().saturating_sub(HISTORY_MAX - 1));
            self.history.push(self.line.clone());
        }
        self.recall(0);
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(typed: &str) -> Vec<String> {
        let (mut bytes, mut editor, mut lines) = (typed.bytes(), Editor::default(), Vec::new());
        while let Some(key) = read_key(|| bytes.next()) {
            editor.drawing(12);
            match editor.press(key) {
                Outcome::Line(line) => lines.push(line),
                Outcome::End => break,
                _ => {}
            }
        }
        lines
    }

    #[test]
    fn keys_edit_the_line() {
        assert_eq!(lines("gät /b\x7fa\x01\x1b[C\x1b[3~e\x1b[F x y \x17\r"), ["get /a x "]);
        assert_eq!(lines("\x7f\x1b[3~\x1b[Dab\x1b[D\x15c\x0b\rgone\x03ls\r\x04never\r"), ["c", "ls"]);
    }

    #[test]
    fn arrows_bring_back_earlier_lines() {
        assert_eq!(lines("\x1b[Aa\rb\r\x1b[A\x1b[A\x1b[A!\r\x1b[A\x1b[A\x1b[B\r"), ["a", "b", "a!", "a!"]);
    }
}
