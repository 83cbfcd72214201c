//! Protobuf schemas, compiled by `protox` and `prost-reflect`.
//!
//! Those libraries trust their input, and a panic aborts the node. So text passes `sanitize` and `rewrite` before it is parsed,
//! a parsed file passes `prepare` before it is compiled, and a serialized descriptor is printed as text and takes the same path.
mod builtin;
mod compatibility;
mod decode;
mod descriptor;
mod editions;
mod encode;
mod options;
mod prepare;
mod print;
mod rewrite;
mod sanitize;
mod wire;

use crate::limits::{PROTOBUF_TOKENS_MAX, TOTAL_BYTES_MAX};
use crate::{Dependency, Result, ensure, error};
use base64::prelude::{BASE64_STANDARD, Engine as _};
pub(crate) use descriptor::count as count_descriptor;
use options::{Interpreter, has_unique_extensions};
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, FileDescriptor, MessageDescriptor};
use std::collections::{BTreeSet, HashMap};

/// The file name of the schema itself.
const FILE_NAME: &str = "default";

#[derive(Debug)]
pub(crate) struct Protobuf {
    /// The encoded `FileDescriptorProto` as written: type names are unresolved and options are uninterpreted.
    source: Vec<u8>,
    /// Has only the options that affect the encoding.
    file: FileDescriptor,
}

struct Compiler {
    pool: DescriptorPool,
    /// The files that each file imports publicly, directly or indirectly.
    exported: HashMap<String, BTreeSet<usize>>,
    tokens_left: usize,
}

impl Protobuf {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<Protobuf> {
        let converted =
            descriptor::from_base64(text).map(|it| descriptor_as_text(&it, dependencies)).transpose()?;
        let mut compiler = Compiler::new(dependencies)?;
        let source = compiler.parse(FILE_NAME, converted.as_deref().unwrap_or(text))?;
        let encoded = source.encode_to_vec();
        Ok(Protobuf { source: encoded, file: compiler.add(source)? })
    }

    fn source(&self) -> FileDescriptorProto {
        FileDescriptorProto::decode(&self.source[..]).expect("`parse` has encoded it and bounded its nesting")
    }

    pub(crate) fn text(&self, normalize: bool) -> String {
        let mut source = self.source();
        if normalize {
            print::normalize(&mut source, self.file.file_descriptor_proto());
        }
        print::file(&source)
    }

    pub(crate) fn canonical_text(&self) -> String {
        let (mut source, interpreter) = (self.source(), Interpreter::new(self.file.parent_pool()));
        descriptor::complete(&mut source, &self.file);
        print::normalize(&mut source, self.file.file_descriptor_proto());
        options::visit(&mut source, &mut |kind, element, options| {
            interpreter.canonicalize(kind, element, options)
        });
        print::file(&source)
    }

    pub(crate) fn serialized(&self) -> String {
        BASE64_STANDARD.encode(descriptor::encode(self.source(), &self.file).unwrap_or_default())
    }

    /// The messages of the file, including nested ones but not map entries.
    pub(crate) fn messages(&self) -> impl Iterator<Item = MessageDescriptor> {
        self.file
            .parent_pool()
            .all_messages()
            .filter(|it| it.parent_file() == self.file && !it.is_map_entry())
    }
}

/// Custom options can only be decoded after the files that declare them are compiled, which may include the descriptor itself.
fn descriptor_as_text(bytes: &[u8], dependencies: &[Dependency]) -> Result<String> {
    let text = descriptor::to_text(bytes, builtin::descriptor_pool())?;
    // Declaring an option requires an import too.
    if !text.contains("\nimport ") {
        return Ok(text);
    }
    let mut draft = Compiler::new(dependencies)?;
    let source = draft.parse(FILE_NAME, &text)?;
    draft.add(source)?;
    if draft.pool.all_extensions().len() == 0 || !has_unique_extensions(&draft.pool) {
        return Ok(text);
    }
    draft.import(descriptor::FILE)?;
    descriptor::to_text(bytes, &draft.pool)
}

impl Compiler {
    fn new(dependencies: &[Dependency]) -> Result<Compiler> {
        let mut compiler = Compiler {
            pool: DescriptorPool::new(),
            exported: HashMap::new(),
            tokens_left: PROTOBUF_TOKENS_MAX,
        };
        for Dependency { name, text } in dependencies {
            ensure!(name != FILE_NAME, "a reference cannot be named {FILE_NAME}");
            if DescriptorPool::global().get_file_by_name(name).is_none() {
                compiler.add_dependency(name, text).map_err(|error| error.at(name))?;
            }
        }
        Ok(compiler)
    }

    fn add_dependency(&mut self, name: &str, text: &str) -> Result<FileDescriptor> {
        let converted = descriptor::from_base64(text)
            .map(|it| descriptor::to_text(&it, builtin::descriptor_pool()))
            .transpose()?;
        let source = self.parse(name, converted.as_deref().unwrap_or(text))?;
        self.add(source)
    }

    fn parse(&mut self, name: &str, text: &str) -> Result<FileDescriptorProto> {
        ensure!(text.len() <= TOTAL_BYTES_MAX, "the schema exceeds {TOTAL_BYTES_MAX} bytes as text");
        let (edition, text) = rewrite::text(&sanitize::sanitize(text, &mut self.tokens_left)?)?;
        let parsed = protox::file::File::from_source("", &text);
        let parsed =
            parsed.map_err(|error| error!("{:.500}", format!("{error:?}").trim_start_matches(':')))?;
        let mut file =
            FileDescriptorProto { name: Some(name.to_owned()), source_code_info: None, ..parsed.into() };
        file.syntax = edition.map(str::to_owned).or(file.syntax);
        rewrite::restore(&mut file)?;
        prepare::check(&mut file)?;
        Ok(file)
    }

    fn add(&mut self, source: FileDescriptorProto) -> Result<FileDescriptor> {
        // The library's own traversal of public imports is incomplete and can take exponential time.
        let (mut visible, mut exported) = (BTreeSet::new(), BTreeSet::new());
        for (position, name) in (0..).zip(&source.dependency) {
            if let Some(name) = name.strip_prefix(rewrite::MARKER) {
                // Generated code does not depend on an option import, so serializers do not register it.
                let _is_missing = self.import(name);
                continue;
            }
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
            ..source
        };
        editions::lower(&mut file)?;
        prepare::remove_options(&mut file);
        let is_imported = file.name() != FILE_NAME;
        prepare::check_option_messages(&mut file, is_imported)?;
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
        let updated = builtin::descriptor_pool().get_file_by_name(name);
        if let Some(file) = updated.or_else(|| DescriptorPool::global().get_file_by_name(name)) {
            file.dependencies().try_for_each(|it| self.import(it.name()).map(drop))?;
            return self.compile(file.file_descriptor_proto().clone());
        }
        let text = builtin::text(name)
            .ok_or_else(|| error!("the import {name:.200} is not among the references"))?;
        let source = self.parse(name, &text)?;
        self.add(source)
    }
}
