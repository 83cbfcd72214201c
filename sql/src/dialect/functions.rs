//! A scalar function made from a closure, and the functions that are registered by name.
use super::{json, syntax};
use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue, plan_err};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use rows::Layout;
use sha2::Digest;
use std::hash::{Hash, Hasher};

type Body = dyn Fn(&[ArrayRef]) -> Result<ArrayRef> + Send + Sync;

/// How an unaliased result column is named.
pub(super) enum Label {
    /// `name(arguments)`
    Call,
    /// Like the first argument, for calls that the user did not write.
    Hidden,
    /// `(argument)`, for implicit conversions, which DataFusion may select next to their argument.
    Converted,
    /// `(- argument)`
    Negative,
    /// The arguments with these space-separated operators between them.
    Infix(String),
}

/// Functions with the same name and return type must behave alike, because the optimizer treats them as equal.
/// The names of internal functions start with `$`.
struct Function {
    name: String,
    label: Label,
    signature: Signature,
    returns: DataType,
    body: Box<Body>,
}

/// Calls an internal function. The caller provides arguments of the types that `body` expects.
pub(super) fn call(
    name: &str,
    label: Label,
    arguments: Vec<Expr>,
    returns: DataType,
    body: impl Fn(&[ArrayRef]) -> Result<ArrayRef> + Send + Sync + 'static,
) -> Expr {
    let signature = Signature::variadic_any(Volatility::Immutable);
    ScalarUDF::from(Function { name: name.to_owned(), label, signature, returns, body: Box::new(body) })
        .call(arguments)
}

pub(super) fn all() -> Vec<ScalarUDF> {
    let named = |name: &str, signature, body: fn(&[ArrayRef]) -> Result<ArrayRef>| {
        ScalarUDF::from(Function {
            name: name.to_owned(),
            label: Label::Call,
            signature,
            returns: DataType::Utf8,
            body: Box::new(body),
        })
    };
    let unary = || Signature::any(1, Volatility::Immutable);
    let mut all = vec![
        named(
            "header",
            Signature::exact(vec![Layout::headers_type(), DataType::Utf8], Volatility::Immutable),
            header,
        ),
        named("md5", unary(), digest::<md5::Md5>),
        named("sha224", unary(), digest::<sha2::Sha224>),
        named("sha256", unary(), digest::<sha2::Sha256>),
        named("sha384", unary(), digest::<sha2::Sha384>),
        named("sha512", unary(), digest::<sha2::Sha512>),
    ];
    // `Coercion` replaces calls of these while the query is planned.
    let expanded = json::FUNCTIONS.into_iter().chain([
        syntax::COERCE,
        syntax::AS_ARRAY,
        syntax::AS_BOOLEAN,
        syntax::AS_NUMBER,
    ]);
    all.extend(expanded.map(|name| named(name, unary(), |_| plan_err!("a JSON function is not valid here"))));
    all
}

/// The hash of bytes, or of the text of any other value, in hexadecimal.
fn digest<D: Digest>(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let input = if arguments[0].data_type().is_binary() {
        arguments[0].clone()
    } else {
        cast(&arguments[0], &DataType::Utf8)?
    };
    let hex = |bytes: &[u8]| -> String {
        D::digest(bytes)
            .iter()
            .flat_map(|it| [it >> 4, it & 15])
            .filter_map(|it| char::from_digit(it.into(), 16))
            .collect()
    };
    let hashes: StringArray =
        cast(&input, &DataType::Binary)?.as_binary::<i32>().iter().map(|it| it.map(hex)).collect();
    Ok(std::sync::Arc::new(hashes))
}

/// `header(_headers, name)`: the text of the last header with that name.
fn header(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let (lists, wanted) = (arguments[0].as_list::<i32>(), arguments[1].as_string::<i32>());
    let (parts, bounds) = (lists.values().as_struct(), lists.value_offsets());
    let (names, texts) = (parts.column(0).as_string::<i32>(), parts.column(1).as_string::<i32>());
    let found = wanted.iter().enumerate().map(|(row, name)| {
        let at =
            (bounds[row] as usize..bounds[row + 1] as usize).rfind(|at| Some(names.value(*at)) == name)?;
        (lists.is_valid(row) && texts.is_valid(at)).then(|| texts.value(at))
    });
    Ok(std::sync::Arc::new(found.collect::<StringArray>()))
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        &self.name
    }

    fn schema_name(&self, arguments: &[Expr]) -> Result<String> {
        let names: Vec<_> = arguments.iter().map(|it| it.schema_name().to_string()).collect();
        Ok(match &self.label {
            Label::Call => format!("{}({})", self.name.trim_start_matches('$'), names.join(",")),
            Label::Hidden => names.into_iter().next().unwrap_or_default(),
            Label::Converted => format!("({})", names.into_iter().next().unwrap_or_default()),
            Label::Negative => format!("(- {})", names.concat()),
            Label::Infix(operators) => {
                let parts = [""]
                    .into_iter()
                    .chain(operators.split(' '))
                    .zip(&names)
                    .flat_map(|(operator, name)| [operator, name]);
                parts.skip(1).collect::<Vec<_>>().join(" ")
            }
        })
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.returns.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let result = (self.body)(&ColumnarValue::values_to_arrays(&call.args)?)?;
        Ok(match call.args.iter().all(|it| matches!(it, ColumnarValue::Scalar(_))) {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&result, 0)?),
            false => ColumnarValue::Array(result),
        })
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Function) -> bool {
        self.name == other.name && self.returns == other.returns
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}
