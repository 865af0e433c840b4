//! Compiles every file under `protos/` with protox, so that no protoc is needed. Besides tonic's code, it
//! writes the descriptors, the constants in `methods`, and the accessors for the headers of PD's messages.

use std::error::Error;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::{env, fmt, fs};

use tonic_prost_build::FileDescriptorSet;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=protos");
    let mut files: Vec<PathBuf> =
        fs::read_dir("protos")?.map(|entry| entry.map(|e| e.path())).collect::<Result<_, _>>()?;
    files.retain(|path| path.extension().is_some_and(|ext| ext == "proto"));
    files.sort();
    let descriptors = protox::compile(&files, ["protos"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), prost::Message::encode_to_vec(&descriptors))?;
    fs::write(out.join("methods.rs"), methods(&descriptors)?)?;
    fs::write(out.join("headers.rs"), headers(&descriptors)?)?;
    tonic_prost_build::configure()
        .include_file("mod.rs")
        .bytes(".")
        .generate_default_stubs(true)
        .codec_path("crate::codec::WholeMessageCodec")
        .compile_fds(descriptors)?;
    Ok(())
}

fn methods(descriptors: &FileDescriptorSet) -> Result<String, fmt::Error> {
    let side = |message: &str, is_stream: bool| match is_stream {
        true => format!("crate::methods::Streamed<{}>", rust_type(message)),
        false => rust_type(message),
    };
    let mut code = String::new();
    for file in &descriptors.file {
        for service in &file.service {
            writeln!(code, "pub mod {} {{", service.name().to_lowercase())?;
            for method in &service.method {
                let (name, service) = (method.name(), format!("{}.{}", file.package(), service.name()));
                let request = side(method.input_type(), method.client_streaming());
                let response = side(method.output_type(), method.server_streaming());
                writeln!(code, "pub const {name}: super::Method<{request}, {response}> =")?;
                writeln!(code, "    super::Method::new(\"/{service}/{name}\");")?;
            }
            writeln!(code, "}}")?;
        }
    }
    Ok(code)
}

fn headers(descriptors: &FileDescriptorSet) -> Result<String, fmt::Error> {
    let mut code = String::new();
    for file in &descriptors.file {
        for message in &file.message_type {
            let Some(header) = message.field.iter().find(|field| field.name() == "header") else { continue };
            let implementation = match header.type_name() {
                ".pdpb.RequestHeader" => "request_with_header",
                ".pdpb.ResponseHeader" => "response_with_header",
                _ => continue,
            };
            let message = rust_type(&format!(".{}.{}", file.package(), message.name()));
            writeln!(code, "{implementation}!({message});")?;
        }
    }
    Ok(code)
}

/// The type that prost generates for a top-level message. It spells acronyms as words, so
/// `.pdpb.GetGCStateRequest` becomes `crate::pdpb::GetGcStateRequest`.
fn rust_type(message: &str) -> String {
    let letters: Vec<char> = message.chars().collect();
    let letter = |(at, letter): (usize, &char)| {
        let starts_word = letters.get(at + 1).is_some_and(char::is_ascii_lowercase);
        let is_in_acronym = letters[..at].last().is_some_and(char::is_ascii_uppercase) && !starts_word;
        if is_in_acronym { letter.to_ascii_lowercase() } else { *letter }
    };
    format!("crate{}", letters.iter().enumerate().map(letter).collect::<String>().replace('.', "::"))
}
