//! The regular expressions of `pattern` and `patternProperties`: ECMA-262 syntax, matched by code point.
//!
//! The `regex` crate lacks lookaround and backreferences, and compiles `\S{1,1024}` to megabytes. The backtracking crates that
//! have them cannot charge all their work to a [`Budget`]. This matcher applies each part of a pattern to the set of all
//! positions that the preceding parts reach. So nested repetition takes polynomial time, and counts need no memory.
use crate::limits::Budget;
use crate::{Result, error};
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};
use std::collections::BTreeSet;

/// The nesting of groups.
const DEPTH_MAX: usize = 32;
/// The cost of parsing, in steps for each byte of the pattern and each range of a class. It bounds the memory of all patterns.
const STEPS_PER_PART: usize = 32;

const DIGIT: &[(char, char)] = &[('0', '9')];
const WORD: &[(char, char)] = &[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')];
const LINE_BREAK: &[(char, char)] = &[('\n', '\n'), ('\r', '\r'), ('\u{2028}', '\u{2029}')];
const SPACE: &[(char, char)] = &[
    ('\t', '\r'),
    (' ', ' '),
    ('\u{a0}', '\u{a0}'),
    ('\u{1680}', '\u{1680}'),
    ('\u{2000}', '\u{200a}'),
    ('\u{2028}', '\u{2029}'),
    ('\u{202f}', '\u{202f}'),
    ('\u{205f}', '\u{205f}'),
    ('\u{3000}', '\u{3000}'),
    ('\u{feff}', '\u{feff}'),
];

pub(super) struct Pattern {
    root: Part,
    /// The numbers of the groups that backreferences use.
    referenced: Vec<usize>,
}

enum Part {
    Class(ClassUnicode),
    Sequence(Vec<Part>),
    Alternatives(Vec<Part>),
    Repetition { part: Box<Part>, min: usize, max: usize },
    Group(usize, Box<Part>),
    Backreference(usize),
    Lookaround { part: Box<Part>, is_behind: bool, is_negated: bool },
    Start { of_line: bool },
    End { of_line: bool },
    WordBoundary { is_negated: bool },
}

fn class(ranges: &[(char, char)]) -> ClassUnicode {
    ClassUnicode::new(ranges.iter().map(|(first, last)| ClassUnicodeRange::new(*first, *last)))
}

fn negated_if(is_negated: bool, mut class: ClassUnicode) -> ClassUnicode {
    if is_negated {
        class.negate();
    }
    class
}

fn is_in(ranges: &[(char, char)], character: Option<char>) -> bool {
    character.is_some_and(|it| ranges.iter().any(|(first, last)| (*first..=*last).contains(&it)))
}

/// The inline flags, as in `(?i)` and `(?i:...)`.
#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multiline: bool,
    dot_matches_all: bool,
}

/// Every method returns `None` for invalid or unsupported syntax.
struct Parser<'a> {
    rest: &'a str,
    flags: Flags,
    /// The name of each group so far, if it has one.
    groups: Vec<&'a str>,
    referenced: BTreeSet<usize>,
    budget: &'a mut Budget,
}

impl Pattern {
    pub(super) fn parse(text: &str, budget: &mut Budget) -> Result<Pattern> {
        budget.spend(text.len() * STEPS_PER_PART)?;
        let (flags, groups, referenced) = Default::default();
        let mut parser = Parser { rest: text, flags, groups, referenced, budget };
        let root = parser.alternatives(0).filter(|_| {
            parser.rest.is_empty() && parser.referenced.last().is_none_or(|it| *it <= parser.groups.len())
        });
        parser.budget.spend(1)?;
        let root =
            root.ok_or_else(|| error!("the pattern {text:.200} is not a supported regular expression"))?;
        Ok(Pattern { root, referenced: Vec::from_iter(parser.referenced) })
    }

    /// Whether the pattern matches any part of `text`.
    pub(super) fn is_match(&self, text: &str, budget: &mut Budget) -> Result<bool> {
        let is_anchored = matches!(&self.root, Part::Sequence(parts) if matches!(parts.first(), Some(Part::Start { of_line: false })));
        let starts = (0..=if is_anchored { 0 } else { text.len() }).filter(|it| text.is_char_boundary(*it));
        budget.spend(if is_anchored { 1 } else { (1 + text.len()) * (1 + self.referenced.len()) })?;
        let states =
            starts.map(|at| State { at, captures: vec![(0, 0); self.referenced.len()].into() }).collect();
        let mut matcher = Matcher { text, referenced: &self.referenced, budget };
        Ok(!matcher.advance(&self.root, states, false)?.is_empty())
    }
}

impl<'a> Parser<'a> {
    fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn until(&mut self, end: &str) -> Option<&'a str> {
        let text;
        (text, self.rest) = self.rest.split_once(end)?;
        Some(text)
    }

    fn alternatives(&mut self, depth: usize) -> Option<Part> {
        let mut all = Vec::new();
        while all.is_empty() || self.skip("|") {
            let mut parts = Vec::new();
            while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
                let part = self.atom(depth)?;
                parts.push(self.repeated(part)?);
            }
            all.push(Part::Sequence(parts));
        }
        if all.len() == 1 { all.pop() } else { Some(Part::Alternatives(all)) }
    }

    fn repeated(&mut self, part: Part) -> Option<Part> {
        let (min, max) = match self.rest.as_bytes().first() {
            Some(b'*') => self.next().map(|_| (0, usize::MAX))?,
            Some(b'+') => self.next().map(|_| (1, usize::MAX))?,
            Some(b'?') => self.next().map(|_| (0, 1))?,
            _ => match self.counts() {
                Some(counts) => counts,
                None => return Some(part),
            },
        };
        // A lazy repetition matches the same texts. Java's possessive one, which is no ECMA-262, is treated alike.
        let _has_modifier = self.skip("?") || self.skip("+");
        (min <= max).then(|| Part::Repetition { part: part.into(), min, max })
    }

    /// Reads `{N}`, `{N,}` or `{N,M}`. Any other brace is a literal.
    fn counts(&mut self) -> Option<(usize, usize)> {
        let body = self.rest.strip_prefix('{')?;
        let (counts, rest) = body.split_at(body.find(|it: char| !it.is_ascii_digit() && it != ',')?);
        let (min, max) = counts.split_once(',').unwrap_or((counts, counts));
        let counts = (min.parse().ok()?, if max.is_empty() { usize::MAX } else { max.parse().ok()? });
        self.rest = rest.strip_prefix('}')?;
        Some(counts)
    }

    fn atom(&mut self, depth: usize) -> Option<Part> {
        let Flags { is_multiline, dot_matches_all, .. } = self.flags;
        let characters = match self.next()? {
            '^' => return Some(Part::Start { of_line: is_multiline }),
            '$' => return Some(Part::End { of_line: is_multiline }),
            '(' if depth < DEPTH_MAX => return self.group(depth + 1),
            '(' | '*' | '+' | '?' => return None,
            '.' => {
                return Some(Part::Class(negated_if(
                    true,
                    class(if dot_matches_all { &[] } else { LINE_BREAK }),
                )));
            }
            '[' => return self.bracketed().map(Part::Class),
            '\\' if self.skip("A") => return Some(Part::Start { of_line: false }),
            '\\' if self.skip("z") || self.skip("Z") => return Some(Part::End { of_line: false }),
            '\\' if self.rest.starts_with(['b', 'B']) => {
                return Some(Part::WordBoundary { is_negated: self.next()? == 'B' });
            }
            '\\' if self.rest.starts_with(|it| matches!(it, '1'..='9' | 'k')) => return self.backreference(),
            '\\' => self.escape()?,
            literal => class(&[(literal, literal)]),
        };
        self.folded(characters).map(Part::Class)
    }

    /// Adds the other case of each letter if the flags say so.
    fn folded(&mut self, mut characters: ClassUnicode) -> Option<ClassUnicode> {
        if self.flags.ignores_case {
            self.budget
                .spend(characters.iter().map(ClassUnicodeRange::len).sum::<usize>() / STEPS_PER_PART)
                .ok()?;
            characters.try_case_fold_simple().ok()?;
        }
        Some(characters)
    }

    fn backreference(&mut self) -> Option<Part> {
        let number = if self.skip("k<") {
            let name = self.until(">")?;
            self.budget.spend(self.groups.len()).ok()?;
            1 + self.groups.iter().position(|it| *it == name)?
        } else {
            let digits;
            (digits, self.rest) =
                self.rest.split_at(self.rest.bytes().take_while(u8::is_ascii_digit).count());
            digits.parse().ok()?
        };
        self.referenced.insert(number);
        Some(Part::Backreference(number))
    }

    fn group(&mut self, depth: usize) -> Option<Part> {
        let outer = self.flags;
        let lookaround = ["?=", "?!", "?<=", "?<!"].into_iter().find(|it| self.skip(it));
        let mut number = None;
        if lookaround.is_none() {
            if self.skip("?<") || self.skip("?P<") {
                let name = self.until(">")?;
                self.groups.push(name);
                number = Some(self.groups.len());
            } else if !self.skip("?") {
                self.groups.push("");
                number = Some(self.groups.len());
            } else if self.set_flags()? == ')' {
                // The flags apply to the rest of the enclosing group.
                return Some(Part::Sequence(Vec::new()));
            }
        }
        let part = self.alternatives(depth).filter(|_| self.skip(")"))?;
        self.flags = outer;
        Some(match (lookaround, number) {
            (Some(kind), _) => Part::Lookaround {
                part: part.into(),
                is_behind: kind.contains('<'),
                is_negated: kind.contains('!'),
            },
            (_, Some(number)) => Part::Group(number, part.into()),
            _ => part,
        })
    }

    /// Returns the character that ends the flags.
    fn set_flags(&mut self) -> Option<char> {
        let mut is_on = true;
        loop {
            match self.next()? {
                'i' => self.flags.ignores_case = is_on,
                'm' => self.flags.is_multiline = is_on,
                's' => self.flags.dot_matches_all = is_on,
                'u' => {}
                '-' => is_on = false,
                end @ (':' | ')') => return Some(end),
                _ => return None,
            }
        }
    }

    fn bracketed(&mut self) -> Option<ClassUnicode> {
        let (is_negated, mut ranges) = (self.skip("^"), Vec::new());
        let single = |it: &ClassUnicode| match it.ranges() {
            [range] if range.start() == range.end() => Some(range.start()),
            _ => None,
        };
        while !self.skip("]") {
            let first = self.class_item()?;
            ranges.extend(first.ranges());
            if self.rest.starts_with("-]") || !self.skip("-") {
                continue;
            }
            let last = self.class_item()?;
            match single(&first).zip(single(&last)) {
                Some((first, last)) => {
                    ranges.push((first <= last).then(|| ClassUnicodeRange::new(first, last))?)
                }
                // In `[\w-.]`, the hyphen is a literal.
                None => ranges.extend(last.iter().copied().chain([ClassUnicodeRange::new('-', '-')])),
            }
        }
        Some(negated_if(is_negated, self.folded(ClassUnicode::new(ranges))?))
    }

    fn class_item(&mut self) -> Option<ClassUnicode> {
        // POSIX classes are no ECMA-262, but have no other useful reading.
        if let Some(name) =
            self.rest.strip_prefix("[:").map(|it| it.split(|it: char| !it.is_ascii_lowercase()).next())
            && let Some(name) = name.filter(|name| self.rest[2 + name.len()..].starts_with(":]"))
        {
            self.until(":]")?;
            return self.named_class(&format!("[[:{name}:]]"));
        }
        match self.next()? {
            '\\' => self.escape(),
            literal => Some(class(&[(literal, literal)])),
        }
    }

    fn named_class(&mut self, syntax: &str) -> Option<ClassUnicode> {
        let HirKind::Class(Class::Unicode(found)) = regex_syntax::parse(syntax).ok()?.into_kind() else {
            return None;
        };
        self.budget.spend(found.ranges().len() * 4).ok().map(|()| found)
    }

    /// What follows a backslash, within or outside brackets.
    fn escape(&mut self) -> Option<ClassUnicode> {
        let literal = match self.next()? {
            it @ ('d' | 'D') => return Some(negated_if(it == 'D', class(DIGIT))),
            it @ ('w' | 'W') => return Some(negated_if(it == 'W', class(WORD))),
            it @ ('s' | 'S') => return Some(negated_if(it == 'S', class(SPACE))),
            it @ ('p' | 'P') => {
                let name =
                    if self.skip("{") { self.until("}")?.to_owned() } else { self.next()?.to_string() };
                return self.named_class(&format!("\\{it}{{{name}}}"));
            }
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            'f' => '\u{c}',
            'b' => '\u{8}',
            '0' => '\0',
            'c' => char::from(self.next().filter(char::is_ascii_alphabetic)? as u8 % 32),
            'x' | 'u' if self.skip("{") => char::from_u32(u32::from_str_radix(self.until("}")?, 16).ok()?)?,
            'x' => char::from_u32(self.hexadecimal(2)?.into())?,
            'u' => {
                let first = self.hexadecimal(4)?;
                let is_pair = (0xd800..0xdc00).contains(&first) && self.skip("\\u");
                let second = if is_pair { Some(self.hexadecimal(4)?) } else { None };
                // A lone surrogate occurs as the bound of a range, and no text contains one.
                char::decode_utf16([first].into_iter().chain(second)).next()?.unwrap_or('\u{d7ff}')
            }
            other => Some(other).filter(|it| !it.is_ascii_alphanumeric())?,
        };
        Some(class(&[(literal, literal)]))
    }

    fn hexadecimal(&mut self, length: usize) -> Option<u16> {
        let digits;
        (digits, self.rest) = self.rest.split_at_checked(length)?;
        u16::from_str_radix(digits, 16).ok()
    }
}

/// One way in which the parts so far have matched.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    at: usize,
    /// The span of each group that a backreference uses.
    captures: Box<[(usize, usize)]>,
}

struct Matcher<'a> {
    text: &'a str,
    referenced: &'a [usize],
    budget: &'a mut Budget,
}

impl Matcher<'_> {
    /// The distinct states in which `part` can end if it starts in one of `states`. A lookbehind matches backwards.
    fn advance(&mut self, part: &Part, mut states: Vec<State>, is_backwards: bool) -> Result<Vec<State>> {
        if states.is_empty() {
            return Ok(states);
        }
        self.budget.spend(states.len() * (1 + self.referenced.len()))?;
        let text = self.text;
        let (before, after) =
            (|at: usize| text[..at].chars().next_back(), |at: usize| text[at..].chars().next());
        let moved = |at: usize, bytes: usize| if is_backwards { at - bytes } else { at + bytes };
        match part {
            Part::Class(class) => states.retain_mut(|state| {
                let next = if is_backwards { before(state.at) } else { after(state.at) };
                let Some(next) = next else { return false };
                state.at = moved(state.at, next.len_utf8());
                let ranges = class.ranges();
                ranges.get(ranges.partition_point(|it| it.end() < next)).is_some_and(|it| it.start() <= next)
            }),
            Part::Start { of_line } => {
                states.retain(|it| it.at == 0 || (*of_line && is_in(LINE_BREAK, before(it.at))))
            }
            Part::End { of_line } => {
                states.retain(|it| it.at == text.len() || (*of_line && is_in(LINE_BREAK, after(it.at))))
            }
            Part::WordBoundary { is_negated } => {
                states.retain(|it| (is_in(WORD, before(it.at)) == is_in(WORD, after(it.at))) == *is_negated);
            }
            Part::Sequence(parts) => {
                for index in 0..parts.len() {
                    let part = &parts[if is_backwards { parts.len() - 1 - index } else { index }];
                    states = self.advance(part, states, is_backwards)?;
                    if states.is_empty() {
                        break;
                    }
                }
            }
            Part::Alternatives(parts) => {
                let mut ends = BTreeSet::new();
                for part in parts {
                    ends.extend(self.advance(part, states.clone(), is_backwards)?);
                }
                states = Vec::from_iter(ends);
            }
            Part::Repetition { part, min, max } => {
                return self.repeat(part, (*min, *max), states, is_backwards);
            }
            Part::Group(number, part) => {
                let Ok(slot) = self.referenced.binary_search(number) else {
                    return self.advance(part, states, is_backwards);
                };
                return self.for_each(part, states, is_backwards, &|start, mut ends| {
                    ends.iter_mut()
                        .for_each(|it| it.captures[slot] = (start.at.min(it.at), start.at.max(it.at)));
                    ends
                });
            }
            Part::Lookaround { part, is_behind, is_negated } => {
                return self.for_each(part, states, *is_behind, &|start, ends| match is_negated {
                    true => Vec::from_iter(ends.is_empty().then_some(start)),
                    false => ends.into_iter().map(|it| State { at: start.at, ..it }).collect(),
                });
            }
            Part::Backreference(number) => {
                let slot = self.referenced.partition_point(|it| it < number);
                let captured = |state: &State| &text[state.captures[slot].0..state.captures[slot].1];
                self.budget.spend(states.iter().map(|it| captured(it).len() / 64).sum())?;
                states.retain_mut(|state| {
                    let (wanted, (head, tail)) = (captured(state), text.split_at(state.at));
                    let is_match =
                        if is_backwards { head.ends_with(wanted) } else { tail.starts_with(wanted) };
                    state.at = moved(state.at, if is_match { wanted.len() } else { 0 });
                    is_match
                });
            }
        }
        Ok(states)
    }

    /// Advances each state on its own, for parts whose result depends on where they start.
    fn for_each(
        &mut self,
        part: &Part,
        states: Vec<State>,
        is_backwards: bool,
        finish: &dyn Fn(State, Vec<State>) -> Vec<State>,
    ) -> Result<Vec<State>> {
        let mut all = BTreeSet::new();
        for start in states {
            let ends = self.advance(part, vec![start.clone()], is_backwards)?;
            all.extend(finish(start, ends));
            self.check_size(all.len())?;
        }
        Ok(Vec::from_iter(all))
    }

    fn repeat(
        &mut self,
        part: &Part,
        (min, max): (usize, usize),
        mut states: Vec<State>,
        is_backwards: bool,
    ) -> Result<Vec<State>> {
        for _ in 0..min {
            states = self.advance(part, states, is_backwards)?;
            if states.is_empty() {
                break;
            }
        }
        // A state that is reached again has fewer repetitions left than the first time, so it adds nothing.
        let mut reached = BTreeSet::from_iter(states.iter().cloned());
        for _ in min..max {
            states = self.advance(part, states, is_backwards)?;
            states.retain(|it| reached.insert(it.clone()));
            self.check_size(reached.len())?;
            if states.is_empty() {
                break;
            }
        }
        Ok(Vec::from_iter(reached))
    }

    /// Only captures can lead to more states than positions.
    fn check_size(&mut self, states: usize) -> Result<()> {
        const CAPTURES_MAX: usize = 20_000;
        let is_too_large = states.saturating_sub(self.text.len() + 1) * self.referenced.len() > CAPTURES_MAX;
        self.budget.spend(if is_too_large { usize::MAX } else { 0 })
    }
}
