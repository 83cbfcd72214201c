//! The files that serializers import without registering them, and that `prost-reflect` lacks. Only names and numbers matter.
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::prost_types::descriptor_proto::ExtensionRange;

/// Allows the features of all languages in the library's copy of `descriptor.proto`, which predates those of Go.
pub(super) fn updated(mut file: FileDescriptorProto) -> FileDescriptorProto {
    for message in file.message_type.iter_mut().filter(|it| it.name() == "FeatureSet") {
        message.extension_range =
            vec![ExtensionRange { start: Some(1_000), end: Some(10_001), options: None }];
    }
    file
}

/// The text of a built-in file.
pub(super) fn text(path: &str) -> Option<String> {
    let (package, body) = match path.strip_suffix(".proto")?.rsplit_once('/')? {
        ("google/type", name) => ("google.type", google_type(name)?),
        ("google/protobuf", name) => return features(name.strip_suffix("_features")?),
        ("confluent/type" | "confluent/types", "decimal") => {
            ("confluent.type", message("Decimal", "bytes value; uint32 precision; int32 scale"))
        }
        ("confluent/type" | "confluent/types", "variant") => {
            ("confluent.type", message("Variant", "bytes metadata; bytes value"))
        }
        ("confluent", "meta") => {
            let targets = [
                ("File", "file"),
                ("Message", "message"),
                ("Field", "field"),
                ("Enum", "enum"),
                ("EnumValue", "enum_value"),
            ];
            let options = targets.map(|(target, name)| {
                format!("extend google.protobuf.{target}Options {{ Meta {name}_meta = 1088; }}")
            });
            let meta = message("Meta", "string doc; map<string, string> params; repeated string tags");
            ("confluent", import("descriptor") + &meta + &options.concat())
        }
        _ => return None,
    };
    Some(format!("syntax = \"proto3\"; package {package}; {body}"))
}

/// The features of a language, which files with an edition can set.
fn features(language: &str) -> Option<String> {
    let (name, number, fields, types) = match language {
        "cpp" => (
            "Cpp",
            1_000,
            "bool legacy_closed_enum; StringType string_type; bool enum_name_uses_string_view; RepeatedType repeated_type",
            enumeration("StringType", "STRING_TYPE_UNKNOWN VIEW CORD STRING")
                + &enumeration("RepeatedType", "REPEATED_TYPE_UNKNOWN LEGACY PROXY"),
        ),
        "java" => (
            "Java",
            1_001,
            "bool legacy_closed_enum; Utf8Validation utf8_validation; bool large_enum; \
             bool use_old_outer_classname_default; NestInFileClass nest_in_file_class",
            enumeration("Utf8Validation", "UTF8_VALIDATION_UNKNOWN DEFAULT VERIFY")
                + &enumeration("NestInFileClass", "NEST_IN_FILE_CLASS_UNKNOWN NO YES LEGACY"),
        ),
        "go" => (
            "Go",
            1_002,
            "bool legacy_unmarshal_json_enum; APILevel api_level; StripEnumPrefix strip_enum_prefix; OptimizeMode optimize_mode",
            enumeration("APILevel", "API_LEVEL_UNSPECIFIED API_OPEN API_HYBRID API_OPAQUE")
                + &enumeration(
                    "StripEnumPrefix",
                    "STRIP_ENUM_PREFIX_UNSPECIFIED STRIP_ENUM_PREFIX_KEEP STRIP_ENUM_PREFIX_GENERATE_BOTH STRIP_ENUM_PREFIX_STRIP",
                )
                + &enumeration("OptimizeMode", "OPTIMIZE_MODE_UNSPECIFIED SPEED CODE_SIZE"),
        ),
        _ => return None,
    };
    Some(format!(
        "edition = \"2023\"; package pb; {} {} extend google.protobuf.FeatureSet {{ {name}Features {language} = {number}; }}",
        import("descriptor"),
        message(&format!("{name}Features"), fields).replace('}', &(types + "}"))
    ))
}

fn google_type(name: &str) -> Option<String> {
    Some(match name {
        "calendar_period" => enumeration(
            "CalendarPeriod",
            "CALENDAR_PERIOD_UNSPECIFIED DAY WEEK FORTNIGHT MONTH QUARTER HALF YEAR",
        ),
        "color" => {
            import("wrappers")
                + &message("Color", "float red; float green; float blue; google.protobuf.FloatValue alpha")
        }
        "date" => message("Date", "int32 year; int32 month; int32 day"),
        "datetime" => {
            import("duration")
                + &message("TimeZone", "string id; string version")
                + "message DateTime { int32 year = 1; int32 month = 2; int32 day = 3; int32 hours = 4;
                int32 minutes = 5; int32 seconds = 6; int32 nanos = 7;
                oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } }"
        }
        "dayofweek" => enumeration(
            "DayOfWeek",
            "DAY_OF_WEEK_UNSPECIFIED MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY SUNDAY",
        ),
        "decimal" => message("Decimal", "string value"),
        "expr" => message("Expr", "string expression; string title; string description; string location"),
        "fraction" => message("Fraction", "int64 numerator; int64 denominator"),
        "interval" => {
            import("timestamp")
                + &message(
                    "Interval",
                    "google.protobuf.Timestamp start_time; google.protobuf.Timestamp end_time",
                )
        }
        "latlng" => message("LatLng", "double latitude; double longitude"),
        "localized_text" => message("LocalizedText", "string text; string language_code"),
        "money" => message("Money", "string currency_code; int64 units; int32 nanos"),
        "month" => enumeration(
            "Month",
            "MONTH_UNSPECIFIED JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER \
             NOVEMBER DECEMBER",
        ),
        "phone_number" => String::from(
            "message PhoneNumber { message ShortCode { string region_code = 1; string number = 2; }
                oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }",
        ),
        "postal_address" => message(
            "PostalAddress",
            "int32 revision; string region_code; string language_code; string postal_code; \
             string sorting_code; string administrative_area; string locality; string sublocality; \
             repeated string address_lines; repeated string recipients; string organization",
        ),
        "quaternion" => message("Quaternion", "double x; double y; double z; double w"),
        "timeofday" => message("TimeOfDay", "int32 hours; int32 minutes; int32 seconds; int32 nanos"),
        _ => return None,
    })
}

fn import(name: &str) -> String {
    format!("import \"google/protobuf/{name}.proto\";")
}

/// Numbers the fields from 1.
fn message(name: &str, fields: &str) -> String {
    let fields: Vec<_> =
        (1..).zip(fields.split(';')).map(|(number, it)| format!("{it} = {number};")).collect();
    format!("message {name} {{ {} }}", fields.concat())
}

/// Numbers the values from 0.
fn enumeration(name: &str, values: &str) -> String {
    let values: Vec<_> =
        (0..).zip(values.split(' ')).map(|(number, it)| format!("{it} = {number};")).collect();
    format!("enum {name} {{ {} }}", values.concat())
}
