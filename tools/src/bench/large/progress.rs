//! Prints each step and figure of a run immediately, because a run takes minutes and may fail late.

use std::fmt::Display;
use std::time::Instant;

use crate::bench::report::{Figure, FigureTarget as Goal, short};

/// The start of the run.
#[derive(Clone, Copy)]
pub struct Clock(Instant);

impl Clock {
    pub fn say(self, text: impl Display) {
        println!("{:7.1} s  {text}", self.0.elapsed().as_secs_f64());
    }
}

pub struct Progress<'a> {
    pub clock: Clock,
    figures: &'a mut Vec<Figure>,
}

impl<'a> Progress<'a> {
    pub fn new(figures: &'a mut Vec<Figure>) -> Self {
        Progress { clock: Clock(Instant::now()), figures }
    }

    pub fn say(&self, text: impl Display) {
        self.clock.say(text);
    }

    pub fn figure(&mut self, name: &'static str, value: f64, unit: &'static str, target: Goal) {
        self.say(format_args!("  {name} = {} {unit}{}", short(value), target.judge(value, None).1));
        self.figures.push(Figure { name, value, unit, target });
    }

    /// A figure without a target, for which lower is better.
    pub fn cost(&mut self, name: &'static str, value: f64, unit: &'static str) {
        self.figure(name, value, unit, Goal::Lowest);
    }
}
