//! Members that start, return or move, with the command lines that people and tidb-operator give them.

mod names;
mod newcomers;
mod returns;
mod tidb_operator;
mod urls;
