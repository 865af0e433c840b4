//! Replaces the operators that jaq evaluates differently from jq with calls of the filters in
//! `definitions.jq`. For example, `.a.b = 1` becomes `_assign(.a.b; 1)`, because jaq's own assignment fails
//! below a missing key.

use std::mem::take;

use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{BinaryOp, Term};
use jaq_core::ops::Math;
use jaq_core::path::Part;

pub fn rewrite(term: &mut Term<&str>) {
    match term {
        Term::Id | Term::Recurse | Term::Num(_) | Term::Break(_) | Term::Var(_) | Term::Arr(None) => {}
        Term::Arr(Some(inner)) | Term::Neg(inner) | Term::Label(_, inner) => rewrite(inner),
        Term::Str(format, parts) => {
            for part in parts {
                if let StrPart::Term(inner) = part {
                    // Our `@text` prints numbers as jq does.
                    *format = format.or(Some("@text"));
                    rewrite(inner);
                }
            }
        }
        Term::Obj(entries) => {
            for (key, value) in entries {
                rewrite(key);
                value.iter_mut().for_each(rewrite);
            }
        }
        Term::BinOp(left, operator, right) => {
            rewrite(left);
            rewrite(right);
            if let Some(name) = replacement(operator) {
                let arguments = vec![take(left.as_mut()), take(right.as_mut())];
                *term = Term::Call(name, arguments);
            }
        }
        Term::Fold(_, source, _, arguments) => {
            rewrite(source);
            arguments.iter_mut().for_each(rewrite);
        }
        Term::TryCatch(body, handler) => {
            rewrite(body);
            handler.as_deref_mut().into_iter().for_each(rewrite);
        }
        Term::IfThenElse(branches, otherwise) => {
            for (condition, then) in branches {
                rewrite(condition);
                rewrite(then);
            }
            otherwise.as_deref_mut().into_iter().for_each(rewrite);
        }
        Term::Def(definitions, rest) => {
            for definition in definitions {
                rewrite(&mut definition.body);
            }
            rewrite(rest);
        }
        Term::Call(_, arguments) => arguments.iter_mut().for_each(rewrite),
        Term::Path(start, path) => {
            rewrite(start);
            for (part, _) in &mut path.0 {
                match part {
                    Part::Index(index) => rewrite(index),
                    Part::Range(from, to) => from.iter_mut().chain(to).for_each(rewrite),
                }
            }
        }
    }
}

fn replacement(operator: &BinaryOp<&str>) -> Option<&'static str> {
    Some(match operator {
        BinaryOp::Math(Math::Div) => "_divide",
        BinaryOp::Math(Math::Rem) => "_remainder",
        BinaryOp::Assign => "_assign",
        BinaryOp::Update => "_update",
        BinaryOp::UpdateMath(Math::Add) => "_update_add",
        BinaryOp::UpdateMath(Math::Sub) => "_update_subtract",
        BinaryOp::UpdateMath(Math::Mul) => "_update_multiply",
        BinaryOp::UpdateMath(Math::Div) => "_update_divide",
        BinaryOp::UpdateMath(Math::Rem) => "_update_remainder",
        BinaryOp::UpdateAlt => "_update_default",
        _ => return None,
    })
}
