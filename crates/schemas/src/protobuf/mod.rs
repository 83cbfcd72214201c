//! Protobuf schemas, compiled by `protox` and `prost-reflect`.
//!
//! Those libraries trust their input, and a panic aborts the node. So text passes `sanitize` before it is parsed, a parsed file
//! passes `prepare` before it is compiled, and a serialized descriptor is printed as text and takes the same path.
mod builtin;
mod compatibility;
mod decode;
mod descriptor;
mod encode;
mod prepare;
mod print;
mod sanitize;
mod wire;

use crate::limits::{PROTOBUF_TOKENS_MAX, TOTAL_BYTES_MAX};
use crate::{Dependency, Result, ensure, error};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, FileDescriptor, MessageDescriptor};
use std::collections::{BTreeSet, HashMap, HashSet};

/// The file name of the schema itself.
const FILE_NAME: &str = "default";

#[derive(Debug)]
pub(crate) struct Protobuf {
    /// As written: type names are unresolved and options are uninterpreted.
    source: FileDescriptorProto,
    file: FileDescriptor,
}

#[derive(Clone)]
struct Compiler {
    pool: DescriptorPool,
    /// The files that each file imports publicly, directly or indirectly.
    exported: HashMap<String, BTreeSet<usize>>,
    tokens_left: usize,
}

impl Protobuf {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<Protobuf> {
        let mut compiler = Compiler {
            pool: DescriptorPool::new(),
            exported: HashMap::new(),
            tokens_left: PROTOBUF_TOKENS_MAX,
        };
        for Dependency { name, text } in dependencies {
            ensure!(name != FILE_NAME, "a reference cannot be named {FILE_NAME}");
            if DescriptorPool::global().get_file_by_name(name).is_none() {
                let source = compiler.read(name, text).map_err(|error| error.at(name))?;
                compiler.add(&source, false).map_err(|error| error.at(name))?;
            }
        }
        let source = compiler.read(FILE_NAME, text)?;
        let mut with_options = compiler.clone();
        let mut file = compiler.add(&source, false)?;
        // Options that cannot be interpreted are kept in the text only, because other registries accept them.
        if has_unique_extensions(&compiler.pool)
            && let Ok(complete) = with_options.add(&source, true)
        {
            file = complete;
        }
        Ok(Protobuf { source, file })
    }

    pub(crate) fn text(&self, normalize: bool) -> String {
        let mut source = self.source.clone();
        if normalize {
            print::normalize(&mut source, self.file.file_descriptor_proto());
        }
        print::file(&source)
    }

    pub(crate) fn serialized(&self) -> String {
        // The compiled file lists indirect imports too.
        let mut encoded =
            wire::without(&self.file.encode_to_vec(), descriptor::DEPENDENCY).unwrap_or_default();
        let imports = FileDescriptorProto {
            dependency: self.source.dependency.clone(),
            public_dependency: self.source.public_dependency.clone(),
            weak_dependency: self.source.weak_dependency.clone(),
            ..FileDescriptorProto::default()
        };
        encoded.extend(imports.encode_to_vec());
        BASE64_STANDARD.encode(encoded)
    }

    /// The messages of the file, including nested ones but not map entries.
    pub(crate) fn messages(&self) -> impl Iterator<Item = MessageDescriptor> {
        self.file
            .parent_pool()
            .all_messages()
            .filter(|it| it.parent_file() == self.file && !it.is_map_entry())
    }
}

/// `prost-reflect` panics if it interprets two options that have the same number.
fn has_unique_extensions(pool: &DescriptorPool) -> bool {
    let mut seen = HashSet::new();
    pool.all_extensions().all(|it| seen.insert((it.containing_message().full_name().to_owned(), it.number())))
}

impl Compiler {
    /// Parses text or a Base64 descriptor.
    fn read(&mut self, name: &str, text: &str) -> Result<FileDescriptorProto> {
        let Ok(bytes) = BASE64_STANDARD.decode(text.trim()) else { return self.parse(name, text) };
        let text = descriptor::to_text(&bytes, &DescriptorPool::global())?;
        if name != FILE_NAME {
            return self.parse(name, &text);
        }
        // Custom options can only be decoded after the files that declare them are compiled.
        let mut draft = self.clone();
        let source = draft.parse(name, &text)?;
        draft.add(&source, false)?;
        if draft.pool.all_extensions().len() == 0 || !has_unique_extensions(&draft.pool) {
            return Ok(source);
        }
        draft.import("google/protobuf/descriptor.proto")?;
        self.parse(name, &descriptor::to_text(&bytes, &draft.pool)?)
    }

    fn parse(&mut self, name: &str, text: &str) -> Result<FileDescriptorProto> {
        ensure!(text.len() <= TOTAL_BYTES_MAX, "the schema exceeds {TOTAL_BYTES_MAX} bytes as text");
        let text = sanitize::sanitize(text, &mut self.tokens_left)?;
        let parsed = protox::file::File::from_source("", &text);
        let parsed =
            parsed.map_err(|error| error!("{:.500}", format!("{error:?}").trim_start_matches(':')))?;
        let mut file =
            FileDescriptorProto { name: Some(name.to_owned()), source_code_info: None, ..parsed.into() };
        prepare::check(&mut file)?;
        Ok(file)
    }

    fn add(&mut self, source: &FileDescriptorProto, with_options: bool) -> Result<FileDescriptor> {
        // The library's own traversal of public imports is incomplete and can take exponential time.
        let (mut visible, mut exported) = (BTreeSet::new(), BTreeSet::new());
        for (position, name) in (0..).zip(&source.dependency) {
            let index = self.import(name)?.index();
            let files = self.exported.get(name).into_iter().flatten().copied().chain([index]);
            self.tokens_left = self.tokens_left.saturating_sub(files.clone().count());
            ensure!(self.tokens_left > 0, "the schema has too many imports");
            if source.public_dependency.contains(&position) {
                exported.extend(files.clone());
            }
            visible.extend(files);
        }
        self.exported.insert(source.name().to_owned(), exported);
        let dependency = visible
            .into_iter()
            .map(|index| FileDescriptor::new(self.pool.clone(), index).name().to_owned())
            .collect();
        let mut file = FileDescriptorProto {
            dependency,
            public_dependency: Vec::new(),
            weak_dependency: Vec::new(),
            ..source.clone()
        };
        if !with_options {
            prepare::remove_options(&mut file);
        }
        self.compile(file)
    }

    fn compile(&mut self, file: FileDescriptorProto) -> Result<FileDescriptor> {
        let name = file.name().to_owned();
        self.pool.add_file_descriptor_proto(file).map_err(|error| error!("{:.500}", error.to_string()))?;
        self.pool.get_file_by_name(&name).ok_or_else(|| error!("{name} was not compiled"))
    }

    /// Finds a compiled reference, or compiles a built-in file.
    fn import(&mut self, name: &str) -> Result<FileDescriptor> {
        if let Some(file) = self.pool.get_file_by_name(name) {
            return Ok(file);
        }
        if let Some(file) = DescriptorPool::global().get_file_by_name(name) {
            file.dependencies().try_for_each(|it| self.import(it.name()).map(drop))?;
            return self.compile(file.file_descriptor_proto().clone());
        }
        let text = builtin::text(name)
            .ok_or_else(|| error!("the import {name:.200} is not among the references"))?;
        let source = self.parse(name, &text)?;
        self.add(&source, false)
    }
}
