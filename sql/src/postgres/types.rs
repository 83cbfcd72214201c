//! PostgreSQL's types, and the one that each column has.
use super::messages::Column;
use datafusion::arrow::datatypes::DataType;

pub(super) const BOOL: u32 = 16;
pub(super) const BYTEA: u32 = 17;
pub(super) const CHAR: u32 = 18;
pub(super) const NAME: u32 = 19;
pub(super) const INT8: u32 = 20;
pub(super) const INT2: u32 = 21;
pub(super) const INT4: u32 = 23;
pub(super) const TEXT: u32 = 25;
pub(super) const OID: u32 = 26;
pub(super) const JSON: u32 = 114;
pub(super) const FLOAT4: u32 = 700;
pub(super) const FLOAT8: u32 = 701;
pub(super) const BPCHAR: u32 = 1042;
pub(super) const VARCHAR: u32 = 1043;
pub(super) const DATE: u32 = 1082;
pub(super) const TIME: u32 = 1083;
pub(super) const TIMESTAMP: u32 = 1114;
pub(super) const TIMESTAMPTZ: u32 = 1184;
pub(super) const INTERVAL: u32 = 1186;
pub(super) const NUMERIC: u32 = 1700;
pub(super) const UUID: u32 = 2950;
pub(super) const JSONB: u32 = 3802;
/// The type of a parameter whose type the client leaves open.
pub(super) const UNSPECIFIED: u32 = 0;
pub(super) const UNKNOWN: u32 = 705;
/// A type modifier includes the size of a length prefix.
const MODIFIER_BASE: i32 = 4;

pub(super) struct Type {
    pub(super) oid: u32,
    pub(super) array: u32,
    /// Its name in `pg_type`.
    pub(super) name: &'static str,
    /// Its name in SQL.
    pub(super) title: &'static str,
    pub(super) size: i16,
    /// The type that a parameter of it has in our dialect.
    pub(super) own: &'static str,
}

const fn scalar(
    oid: u32,
    array: u32,
    name: &'static str,
    title: &'static str,
    size: i16,
    own: &'static str,
) -> Type {
    Type { oid, array, name, title, size, own }
}

pub(super) static ALL: [Type; 22] = [
    scalar(TEXT, 1009, "text", "text", -1, "TEXT"),
    scalar(INT8, 1016, "int8", "bigint", 8, "BIGINT"),
    scalar(BOOL, 1000, "bool", "boolean", 1, "BOOLEAN"),
    scalar(BYTEA, 1001, "bytea", "bytea", -1, "BYTEA"),
    scalar(CHAR, 1002, "char", "\"char\"", 1, "TEXT"),
    scalar(NAME, 1003, "name", "name", 64, "TEXT"),
    scalar(INT2, 1005, "int2", "smallint", 2, "BIGINT"),
    scalar(INT4, 1007, "int4", "integer", 4, "BIGINT"),
    scalar(OID, 1028, "oid", "oid", 4, "BIGINT"),
    scalar(JSON, 199, "json", "json", -1, "JSON"),
    scalar(FLOAT4, 1021, "float4", "real", 4, "DOUBLE"),
    scalar(FLOAT8, 1022, "float8", "double precision", 8, "DOUBLE"),
    scalar(BPCHAR, 1014, "bpchar", "character", -1, "TEXT"),
    scalar(VARCHAR, 1015, "varchar", "character varying", -1, "TEXT"),
    scalar(DATE, 1182, "date", "date", 4, "DATE"),
    scalar(TIME, 1183, "time", "time without time zone", 8, "TIME"),
    scalar(TIMESTAMP, 1115, "timestamp", "timestamp without time zone", 8, "TIMESTAMP"),
    scalar(TIMESTAMPTZ, 1185, "timestamptz", "timestamp with time zone", 8, "TIMESTAMPTZ"),
    scalar(INTERVAL, 1187, "interval", "interval", 16, "INTERVAL"),
    scalar(NUMERIC, 1231, "numeric", "numeric", -1, "DECIMAL(38, 10)"),
    scalar(UUID, 2951, "uuid", "uuid", 16, "TEXT"),
    scalar(JSONB, 3807, "jsonb", "jsonb", -1, "JSON"),
];

pub(super) fn find(oid: u32) -> Option<&'static Type> {
    ALL.iter().find(|it| it.oid == oid)
}

/// The element type of an array type.
pub(super) fn element(oid: u32) -> Option<&'static Type> {
    ALL.iter().find(|it| it.array == oid)
}

pub(super) fn size(oid: u32) -> i16 {
    find(oid).map_or(-1, |it| it.size)
}

/// Whether a parameter of this type is a plain string.
pub(super) fn is_text(oid: u32) -> bool {
    matches!(oid, UNSPECIFIED | UNKNOWN | TEXT | VARCHAR | BPCHAR | NAME | CHAR | UUID)
}

/// The precision and scale in the modifier of a numeric.
pub(super) fn digits(oid: u32, modifier: i32) -> Option<(i32, i32)> {
    (oid == NUMERIC && modifier >= MODIFIER_BASE)
        .then(|| ((modifier - MODIFIER_BASE) >> 16, (modifier - MODIFIER_BASE) & 0xffff))
}

/// A type as `format_type` writes it.
pub(super) fn title(oid: u32, modifier: i32) -> Option<String> {
    Some(match (element(oid), digits(oid, modifier)) {
        (Some(element), _) => format!("{}[]", element.title),
        (None, Some((precision, scale))) => format!("numeric({precision},{scale})"),
        (None, None) => find(oid)?.title.to_owned(),
    })
}

/// Structs, maps and nested arrays are JSON.
pub(super) fn of(data_type: &DataType) -> u32 {
    match data_type {
        DataType::Boolean => BOOL,
        DataType::Float32 => FLOAT4,
        DataType::LargeBinary => JSON,
        DataType::Date32 | DataType::Date64 => DATE,
        DataType::Time32(_) | DataType::Time64(_) => TIME,
        DataType::Timestamp(_, None) => TIMESTAMP,
        DataType::Timestamp(_, Some(_)) => TIMESTAMPTZ,
        DataType::Interval(_) | DataType::Duration(_) => INTERVAL,
        DataType::Dictionary(_, values) => of(values),
        DataType::List(item) => {
            find(of(item.data_type())).filter(|it| it.oid != JSON).map_or(JSON, |it| it.array)
        }
        other if other.is_nested() => JSON,
        other if other.is_integer() => INT8,
        other if other.is_floating() => FLOAT8,
        other if other.is_decimal() => NUMERIC,
        other if other.is_binary() => BYTEA,
        _ => TEXT,
    }
}

/// The visible columns of a result.
pub(super) fn columns(all: &[(String, DataType)]) -> Vec<Column> {
    let column = |(name, data_type): &(String, DataType)| {
        let modifier = match data_type {
            DataType::Decimal128(precision, scale @ 0..) => {
                ((i32::from(*precision) << 16) | i32::from(*scale)) + MODIFIER_BASE
            }
            _ => -1,
        };
        Column { modifier, ..Column::new(name, of(data_type)) }
    };
    all.iter().filter(|(name, _)| !name.contains(rows::REST)).map(column).collect()
}
