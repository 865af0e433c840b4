//! Reads disk images from directories, writes them there, and compares them.

use std::fs::{self, File};
use std::io::{Seek, SeekFrom, Write};
use std::path::Path;

use anyhow::{Context, Result, bail};

use models::disk::{FileContent, Image};

/// Reads everything at `path` below `root`. The image is empty if there is nothing.
pub fn read(root: &Path, path: &Path) -> Result<Image> {
    let mut image = Image::new();
    if root.join(path).exists() {
        add(&mut image, root, path)?;
    }
    Ok(image)
}

fn add(image: &mut Image, root: &Path, path: &Path) -> Result<()> {
    let place = root.join(path);
    if place.is_dir() {
        image.insert(path.to_path_buf(), None);
        for entry in fs::read_dir(&place)? {
            add(image, root, &path.join(entry?.file_name()))?;
        }
    } else {
        let bytes = fs::read(&place).with_context(|| place.display().to_string())?;
        let mut content = FileContent::default();
        content.write(0, &bytes);
        image.insert(path.to_path_buf(), Some(content));
    }
    Ok(())
}

/// Writes an image below `root`.
pub fn write(root: &Path, image: &Image) -> Result<()> {
    fs::create_dir_all(root)?;
    // The map is sorted, so a directory comes before its entries.
    for (path, content) in image {
        let place = root.join(path);
        match content {
            None => fs::create_dir(&place),
            Some(content) => write_file(&place, content),
        }
        .with_context(|| place.display().to_string())?;
    }
    Ok(())
}

fn write_file(place: &Path, content: &FileContent) -> std::io::Result<()> {
    let mut file = File::create(place)?;
    for (offset, part) in content.parts() {
        file.seek(SeekFrom::Start(offset))?;
        file.write_all(part)?;
    }
    file.set_len(content.length())
}

/// Checks that two images are equal.
///
/// # Errors
///
/// Names the first difference.
pub fn compare(left: &Image, right: &Image) -> Result<()> {
    for path in left.keys().chain(right.keys()) {
        match (left.get(path), right.get(path)) {
            (Some(left), Some(right)) if left == right => {}
            (Some(Some(left)), Some(Some(right))) => {
                let differs = left.parts().zip(right.parts()).find(|(left, right)| left != right);
                let place = differs.map(|(left, right)| left.0.min(right.0));
                let lengths = (left.length(), right.length());
                bail!("{} differs: lengths {lengths:?}, first page {place:?}", path.display());
            }
            (left, _) => {
                bail!("{} is only {}", path.display(), if left.is_some() { "left" } else { "right" })
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_written_and_read_back() {
        let mut file = FileContent::from(&b"start"[..]);
        file.write(10_000, b"end");
        file.set_length(20_000);
        let image: Image = [
            ("a".into(), None),
            ("a/b".into(), Some(file)),
            ("a/empty".into(), Some(FileContent::default())),
        ]
        .into();
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), &image).unwrap();
        let found = read(directory.path(), Path::new("a")).unwrap();
        compare(&image, &found).unwrap();
        assert!(compare(&image, &Image::new()).is_err());
        fs::write(directory.path().join("a/b"), "other").unwrap();
        let reported =
            compare(&image, &read(directory.path(), Path::new("a")).unwrap()).unwrap_err().to_string();
        assert_eq!(reported, "a/b differs: lengths (20000, 5), first page Some(0)");
    }
}
