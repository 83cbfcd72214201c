//! The rows of the catalog. Each topic, declaration and view is a relation in the schema `public`.
//!
//! Invariants: the OID of a relation follows from its name, so it is the same in each query. A topic is sampled only if a query can
//! match its columns.
use super::{INFORMATION_SCHEMA, PG_CATALOG};
use crate::catalog::Catalog;
use crate::execution::OutputOptions;
use crate::output::columns_of;
use crate::postgres::messages::Column;
use crate::postgres::session::Client;
use crate::postgres::upstream::Upstream;
use crate::postgres::value::Value;
use crate::postgres::{settings, types};
use crate::query::{Query, SCHEMA};
use crate::{select, show, tree, views};
use anyhow::{Result, bail};
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tokio::runtime::Handle;

/// The tables that make a query one of the catalog even without their schema. Any other `pg_` table in such a query is empty.
pub(super) const NAMES: &str = "pg_class pg_namespace pg_attribute pg_type pg_database pg_tables pg_views pg_matviews pg_settings \
                                pg_extension pg_roles pg_user pg_proc pg_index pg_indexes pg_constraint pg_description pg_enum pg_range";
const NAMESPACES: [(i64, &str); 3] = [(11, PG_CATALOG), (2200, SCHEMA), (13000, INFORMATION_SCHEMA)];
/// The first OID that PostgreSQL gives to users' objects.
const FIRST_OID: i64 = 16_384;

/// The columns of each table. Those after `=` have that value in every row.
const CLASS: &str = "oid relname relkind relnamespace=2200 relowner=10 reltype=0 reloftype=0 relam=0 reltablespace=0 reltoastrelid=0 \
                     relpages=0 reltuples=-1 relchecks=0 relhasindex=false relhasrules=false relhastriggers=false relhassubclass=false \
                     relrowsecurity=false relforcerowsecurity=false relispartition=false relisshared=false relispopulated=true \
                     relpersistence=p relreplident=d reloptions=null relacl=null relpartbound=null";
const ATTRIBUTE: &str = "attrelid attname attnum atttypid atttypmod attlen attnotnull=false atthasdef=false attisdropped=false \
                         attislocal=true attinhcount=0 attndims=0 attidentity= attgenerated= attcompression= attcollation=0 \
                         attstorage=p attstattarget=-1 attacl=null attoptions=null attfdwoptions=null";
const TYPE: &str = "oid typname typlen typelem typarray typinput typcategory typnamespace=11 typowner=10 typtype=b typdelim=, \
                    typrelid=0 typbasetype=0 typtypmod=-1 typndims=0 typcollation=0 typnotnull=false typisdefined=true typdefault=null";
const DATABASE: &str = "datname oid=1 datdba=10 encoding=6 datcollate=C datctype=C datallowconn=true datistemplate=false \
                        datconnlimit=-1 dattablespace=0 datacl=null";
const COLUMNS: &str = "table_catalog table_schema table_name column_name ordinal_position data_type udt_name numeric_precision \
                       numeric_scale udt_schema=pg_catalog is_nullable=YES column_default=null character_maximum_length=null \
                       datetime_precision=null collation_name=null is_identity=NO is_generated=NEVER";

pub(super) type Row = Rc<Vec<Value>>;

/// A table of the catalog, or the result of a query.
#[derive(Default)]
pub(super) struct Table {
    /// An empty table whose columns are not listed has any column.
    pub(super) columns: Option<Vec<String>>,
    pub(super) rows: Vec<Row>,
    /// If this is set, each row has only the leading values, which all columns of one relation share.
    pub(super) of_columns: Option<ColumnTable>,
}

/// The tables that have a row for each column of each relation.
#[derive(Clone, Copy)]
pub(super) enum ColumnTable {
    Attribute,
    Columns,
}

pub(super) struct Relation {
    pub(super) oid: i64,
    pub(super) name: String,
    /// The statement of a view.
    pub(super) view: Option<String>,
    columns: OnceCell<Vec<Column>>,
}

/// What a query of the catalog can read.
pub(super) struct System<'a> {
    pub(super) client: &'a Client,
    upstream: &'a Upstream,
    options: &'a OutputOptions,
    catalog: RefCell<Option<Catalog>>,
    relations: OnceCell<Vec<Relation>>,
    /// The regular expressions that have been compiled.
    pub(super) patterns: RefCell<BTreeMap<String, regex::Regex>>,
}

fn table(columns: &str, rows: impl IntoIterator<Item = Vec<Value>>) -> Table {
    let constant = |text: &str| match text {
        "null" => Value::Null,
        _ => text
            .parse()
            .map(Value::Int)
            .or_else(|_| text.parse().map(Value::Bool))
            .unwrap_or_else(|_| text.into()),
    };
    let constants: Vec<Value> =
        columns.split(' ').filter_map(|it| Some(constant(it.split_once('=')?.1))).collect();
    Table {
        columns: Some(
            columns.split(' ').map(|it| it.split_once('=').map_or(it, |it| it.0).to_owned()).collect(),
        ),
        rows: rows.into_iter().map(|own| Rc::new([own, constants.clone()].concat())).collect(),
        of_columns: None,
    }
}

fn int(number: impl Into<i64>) -> Value {
    Value::Int(number.into())
}

fn type_rows() -> impl Iterator<Item = Vec<Value>> {
    types::ALL.iter().flat_map(|it| {
        let (input, array) = (Value::Text(format!("{}in", it.name)), Value::Text(format!("_{}", it.name)));
        [
            vec![int(it.oid), it.name.into(), int(it.size), int(0), int(it.array), input, "U".into()],
            vec![int(it.array), array, int(-1), int(it.oid), int(0), "array_in".into(), "A".into()],
        ]
    })
}

async fn list(catalog: &mut Catalog) -> Result<Vec<Relation>> {
    let topics = catalog.kafka.cluster().await?.topics.into_iter();
    let topics =
        topics.filter(|it| !it.is_internal && !it.name.starts_with("__") && !it.name.starts_with("_sql-"));
    let mut names: BTreeMap<String, Option<String>> = topics.map(|it| (it.name, None)).collect();
    names.insert(show::GROUPS.to_owned(), None);
    names.extend(catalog.tree.children(tree::JOBS).await?.into_iter().map(|name| (name, None)));
    for name in catalog.tree.children(tree::TABLES).await? {
        let view = catalog.view(&name).await.unwrap_or_default();
        names.insert(name, view);
    }
    let mut taken = BTreeSet::new();
    let relations = names.into_iter().map(|(name, view)| {
        let first = FIRST_OID + i64::from(client::kafka::partition_of(name.as_bytes(), 1 << 30));
        let oid = (first..).find(|it| taken.insert(*it)).unwrap_or(first);
        Relation { oid, name, view, columns: OnceCell::new() }
    });
    Ok(relations.collect())
}

impl<'a> System<'a> {
    pub(super) fn new(client: &'a Client, upstream: &'a Upstream, options: &'a OutputOptions) -> System<'a> {
        System {
            client,
            upstream,
            options,
            catalog: RefCell::default(),
            relations: OnceCell::new(),
            patterns: RefCell::default(),
        }
    }

    /// Reads the cluster, and connects to it first if necessary.
    fn read<T>(&self, read: impl AsyncFnOnce(&mut Catalog) -> Result<T>) -> Result<T> {
        let (runtime, mut slot) = (Handle::current(), self.catalog.borrow_mut());
        let catalog = match slot.take() {
            Some(catalog) => catalog,
            None => runtime.block_on(self.upstream.catalog(self.client.login.as_ref()))?,
        };
        runtime.block_on(read(slot.insert(catalog)))
    }

    pub(super) fn close(&self) {
        if let Some(mut catalog) = self.catalog.take() {
            Handle::current().block_on(catalog.tree.close());
        }
    }

    pub(super) fn relations(&self) -> Result<&[Relation]> {
        if let Some(relations) = self.relations.get() {
            return Ok(relations);
        }
        let relations = self.read(list)?;
        Ok(self.relations.get_or_init(|| relations))
    }

    /// The rows of the relation at an index. One that the user cannot read has none.
    pub(super) fn column_rows(&self, kind: ColumnTable, index: usize) -> Result<Vec<Row>> {
        let relation = &self.relations()?[index];
        let columns = relation.columns.get_or_init(|| {
            let described = self.read(async |catalog| {
                let query = views::expand_current(Query::all_of(&relation.name)?, catalog).await?;
                select::describe(&query, catalog, self.options).await
            });
            described.map(|it| types::columns(&columns_of(&it))).unwrap_or_else(|error| {
                let name = &relation.name;
                rows::warnings::warn("columns", name, || {
                    format!("the columns of {name} are unknown: {}", crate::sentence(&error))
                });
                Vec::new()
            })
        });
        let rows = (1..).zip(columns).map(|(number, Column { name, oid, modifier })| {
            let (element, digits) = (types::element(*oid), types::digits(*oid, *modifier));
            let own = match kind {
                ColumnTable::Attribute => vec![int(*oid), int(*modifier), int(types::size(*oid))],
                ColumnTable::Columns => vec![
                    types::find(*oid).map_or("ARRAY", |it| it.title).into(),
                    Value::Text(
                        element
                            .map(|it| format!("_{}", it.name))
                            .or(types::find(*oid).map(|it| it.name.to_owned()))
                            .unwrap_or_default(),
                    ),
                    digits.map_or(Value::Null, |it| int(it.0)),
                    digits.map_or(Value::Null, |it| int(it.1)),
                ],
            };
            [self.leading(kind, relation), vec![name.as_str().into(), Value::Int(number)], own].concat()
        });
        Ok(table(if let ColumnTable::Attribute = kind { ATTRIBUTE } else { COLUMNS }, rows).rows)
    }

    fn leading(&self, kind: ColumnTable, relation: &Relation) -> Vec<Value> {
        match kind {
            ColumnTable::Attribute => vec![int(relation.oid)],
            ColumnTable::Columns => {
                vec![self.client.database.as_str().into(), SCHEMA.into(), relation.name.as_str().into()]
            }
        }
    }

    fn column_table(&self, kind: ColumnTable, columns: &str) -> Result<Table> {
        let rows = self.relations()?.iter().map(|it| Rc::new(self.leading(kind, it))).collect();
        Ok(Table { rows, of_columns: Some(kind), ..table(columns, []) })
    }

    /// The table with a name, which has no qualifier if it is in `pg_catalog`.
    pub(super) fn table(&self, name: &[&str]) -> Result<Table> {
        let (user, database) =
            (|| Value::from(self.client.user.as_str()), || Value::from(self.client.database.as_str()));
        let of_relations = |columns, row: &dyn Fn(&Relation) -> Option<Vec<Value>>| {
            Ok(table(columns, self.relations()?.iter().filter_map(row)))
        };
        let named = |it: &Relation, more: Vec<Value>| [self.leading(ColumnTable::Columns, it), more].concat();
        match name {
            ["pg_class"] => of_relations(CLASS, &|it| {
                Some(vec![
                    int(it.oid),
                    it.name.as_str().into(),
                    if it.view.is_some() { "v" } else { "r" }.into(),
                ])
            }),
            ["pg_attribute"] => self.column_table(ColumnTable::Attribute, ATTRIBUTE),
            ["pg_namespace"] => Ok(table(
                "oid nspname nspowner=10 nspacl=null",
                NAMESPACES.map(|it| vec![int(it.0), it.1.into()]),
            )),
            ["pg_type"] => Ok(table(TYPE, type_rows())),
            ["pg_database"] => Ok(table(DATABASE, [vec![database()]])),
            ["pg_roles"] => Ok(table("rolname oid=10 rolsuper=false rolcanlogin=true", [vec![user()]])),
            ["pg_user"] => Ok(table("usename usesysid=10 usesuper=false", [vec![user()]])),
            ["pg_settings"] => {
                let row =
                    |name: &str| vec![name.into(), self.client.settings.get(name).unwrap_or_default().into()];
                Ok(table("name setting unit=null", settings::names().map(row)))
            }
            ["pg_tables"] => of_relations("tablename tableowner schemaname=public", &|it| {
                it.view.is_none().then(|| vec![it.name.as_str().into(), user()])
            }),
            ["pg_views"] => of_relations("viewname viewowner definition schemaname=public", &|it| {
                Some(vec![it.name.as_str().into(), user(), it.view.as_deref()?.into()])
            }),
            [INFORMATION_SCHEMA, "schemata"] => {
                Ok(table("catalog_name schema_name", NAMESPACES.map(|it| vec![database(), it.1.into()])))
            }
            [INFORMATION_SCHEMA, "tables"] => {
                of_relations("table_catalog table_schema table_name table_type", &|it| {
                    Some(named(it, vec![if it.view.is_some() { "VIEW" } else { "BASE TABLE" }.into()]))
                })
            }
            [INFORMATION_SCHEMA, "views"] => {
                of_relations("table_catalog table_schema table_name view_definition", &|it| {
                    Some(named(it, vec![it.view.as_deref()?.into()]))
                })
            }
            [INFORMATION_SCHEMA, "columns"] => self.column_table(ColumnTable::Columns, COLUMNS),
            [INFORMATION_SCHEMA, _] => Ok(Table::default()),
            [other] if other.starts_with("pg_") => Ok(Table::default()),
            _ => bail!("{} cannot be read in a query that uses the catalog or its functions", name.join(".")),
        }
    }
}
