//! The files outside `google/protobuf/` that serializers import without registering them. Only names and numbers matter.

/// The text of a built-in file.
pub(super) fn text(path: &str) -> Option<String> {
    let (package, body) = match path.strip_suffix(".proto")?.rsplit_once('/')? {
        ("google/type", name) => ("google.type", google_type(name)?),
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
