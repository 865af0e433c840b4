//! The state of the screen, and what each key does. The keys are the same as on the web page.

use crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use super::cluster_data::ClusterData;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Page {
    #[default]
    Overview,
    Stores,
    Operators,
    Keys,
    Members,
}

impl Page {
    /// The page's fragment in the URL of the web page.
    pub fn fragment(self) -> &'static str {
        match self {
            Page::Overview => "#/overview",
            Page::Stores => "#/stores",
            Page::Operators => "#/operators",
            Page::Keys => "#/keys",
            Page::Members => "#/members",
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Screen {
    pub page: Page,
    pub row: usize,
    pub paused: bool,
    pub search: Option<String>,
    pub pane: Option<Vec<String>>,
    /// Number of the pane's lines above the visible part.
    pub scroll: usize,
    /// A message about the last key.
    pub notice: Option<String>,
    /// Whether `g` was pressed. The next letter selects a page.
    going: bool,
    /// The number of the last question.
    asked: u64,
    /// The question whose response the pane will show.
    awaited: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UserAction {
    Quit,
    /// Show the reasons for a `region` or a `store`.
    Why(&'static str, u64),
    Copy(Page),
}

const HELP: [&str; 10] = [
    "g o  overview     g s  stores       g p  operators",
    "g k  key space    g m  members",
    "j k  move down and up, or scroll this text (also arrow keys)",
    "w    explain the selected row (also Enter)",
    "/    search for a region ID, `store 4`, or part of an address",
    "Space  pause or resume updates",
    "y    copy the URL of this view in the web page",
    "Esc  close",
    "q    quit",
    "Words and shapes repeat what colours show. Stale data shows its age.",
];

impl Screen {
    pub fn without_selection() -> Screen {
        Screen { row: usize::MAX, ..Screen::default() }
    }

    pub fn key(&mut self, key: KeyEvent, cluster_data: &ClusterData) -> Option<UserAction> {
        if key.kind == KeyEventKind::Release {
            return None;
        }
        if key.modifiers.contains(KeyModifiers::CONTROL) && key.code == KeyCode::Char('c') {
            return Some(UserAction::Quit);
        }
        self.notice = None;
        if self.search.is_some() {
            return self.typed(key.code, cluster_data);
        }
        if std::mem::take(&mut self.going) {
            return self.go(key.code);
        }
        match key.code {
            KeyCode::Char('q') => return Some(UserAction::Quit),
            KeyCode::Char('g') => self.going = true,
            KeyCode::Char('/') => self.search = Some(String::new()),
            KeyCode::Char('j') | KeyCode::Down if self.pane.is_some() => self.scroll += 1,
            KeyCode::Char('k') | KeyCode::Up if self.pane.is_some() => {
                self.scroll = self.scroll.saturating_sub(1);
            }
            KeyCode::Char('j') | KeyCode::Down => {
                self.row = (self.row + 1).min(self.rows(cluster_data).saturating_sub(1));
            }
            KeyCode::Char('k') | KeyCode::Up => self.row = self.row.saturating_sub(1),
            KeyCode::Char('w') | KeyCode::Enter => return self.why(cluster_data),
            KeyCode::Char('y') => return Some(UserAction::Copy(self.page)),
            KeyCode::Char(' ') => self.paused = !self.paused,
            KeyCode::Char('?') => self.show(HELP.map(str::to_owned).to_vec()),
            KeyCode::Esc => self.close(),
            _ => {}
        }
        None
    }

    /// Opens the pane at its first line. A response that arrives later does not replace it.
    pub fn show(&mut self, lines: Vec<String>) {
        (self.pane, self.scroll, self.awaited) = (Some(lines), 0, None);
    }

    /// Returns the number of a new question. Only the response to this question will be shown.
    pub fn ask(&mut self) -> u64 {
        self.asked += 1;
        self.awaited = Some(self.asked);
        self.asked
    }

    /// Shows the response to a question, unless another question was asked or the pane was closed in the
    /// meantime.
    pub fn responded(&mut self, question: u64, lines: Vec<String>) {
        if self.awaited == Some(question) {
            self.show(lines);
        }
    }

    fn close(&mut self) {
        (self.pane, self.awaited) = (None, None);
    }

    fn go(&mut self, letter: KeyCode) -> Option<UserAction> {
        let page = match letter {
            KeyCode::Char('o') => Page::Overview,
            KeyCode::Char('s') => Page::Stores,
            KeyCode::Char('p') => Page::Operators,
            KeyCode::Char('k') => Page::Keys,
            KeyCode::Char('m') => Page::Members,
            _ => {
                self.notice = Some("after g, press o, s, p, k or m".to_owned());
                return None;
            }
        };
        (self.page, self.row) = (page, 0);
        self.close();
        None
    }

    fn typed(&mut self, key: KeyCode, cluster_data: &ClusterData) -> Option<UserAction> {
        let text = self.search.get_or_insert_default();
        match key {
            KeyCode::Char(letter) => text.push(letter),
            KeyCode::Backspace => {
                text.pop();
            }
            KeyCode::Esc => self.search = None,
            KeyCode::Enter => {
                let text = std::mem::take(text);
                self.search = None;
                return self.find(text.trim(), cluster_data);
            }
            _ => {}
        }
        None
    }

    /// A number finds a Region, `store N` finds a store, and any other text finds a store by a part of its
    /// address.
    fn find(&mut self, text: &str, cluster_data: &ClusterData) -> Option<UserAction> {
        if let Ok(region) = text.trim_start_matches("region ").parse() {
            return Some(UserAction::Why("region", region));
        }
        if let Some(Ok(store)) = text.strip_prefix("store ").map(str::parse) {
            return Some(UserAction::Why("store", store));
        }
        let found = cluster_data.live_stores().position(|store| store.address.contains(text));
        match found {
            Some(row) => (self.page, self.row) = (Page::Stores, row),
            None => self.notice = Some(format!("nothing matches {text:?}")),
        }
        None
    }

    fn why(&mut self, cluster_data: &ClusterData) -> Option<UserAction> {
        let action = match self.page {
            Page::Overview | Page::Stores => {
                cluster_data.live_stores().nth(self.row).map(|store| UserAction::Why("store", store.id))
            }
            Page::Operators => cluster_data
                .open_operators()
                .nth(self.row)
                .map(|operator| UserAction::Why("region", operator.region)),
            Page::Keys => {
                let mut examples = cluster_data.map.trouble.values().filter_map(|trouble| trouble.example);
                examples.nth(self.row).map(|region| UserAction::Why("region", region))
            }
            Page::Members => None,
        };
        if action.is_none() {
            self.notice = Some("this row has nothing to explain".to_owned());
        }
        action
    }

    fn rows(&self, cluster_data: &ClusterData) -> usize {
        match self.page {
            Page::Overview | Page::Stores => cluster_data.live_stores().count(),
            Page::Operators => cluster_data.open_operators().count(),
            Page::Keys => cluster_data.map.trouble.len(),
            Page::Members => cluster_data.members.len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ClusterData, Page, Screen, UserAction};
    use api::StoreRow;
    use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

    fn press(screen: &mut Screen, cluster_data: &ClusterData, keys: &str) -> Option<UserAction> {
        let press = |letter| match letter {
            '\n' => KeyCode::Enter,
            '\u{1b}' => KeyCode::Esc,
            letter => KeyCode::Char(letter),
        };
        let codes = keys.chars().map(press);
        codes.map(|code| screen.key(KeyEvent::new(code, KeyModifiers::NONE), cluster_data)).last().flatten()
    }

    fn cluster_data() -> ClusterData {
        let mut cluster_data = ClusterData::default();
        for id in [1, 4] {
            cluster_data
                .stores
                .insert(id, StoreRow { id, address: format!("host-{id}:20160"), ..StoreRow::default() });
        }
        cluster_data
    }

    #[test]
    fn from_a_row_to_its_reasons() {
        let (mut screen, cluster_data) = (Screen::default(), cluster_data());
        assert_eq!(
            press(&mut screen, &cluster_data, "gsjjjw"),
            Some(UserAction::Why("store", 4)),
            "the last row, not beyond"
        );
        assert_eq!(press(&mut screen, &cluster_data, "kk\n"), Some(UserAction::Why("store", 1)));
        assert_eq!(press(&mut screen, &cluster_data, "gpw"), None);
        assert!(screen.notice.is_some());
    }

    #[test]
    fn search_finds_regions_stores_and_addresses() {
        let (mut screen, cluster_data) = (Screen::default(), cluster_data());
        assert_eq!(press(&mut screen, &cluster_data, "/107\n"), Some(UserAction::Why("region", 107)));
        assert_eq!(press(&mut screen, &cluster_data, "/store 4\n"), Some(UserAction::Why("store", 4)));
        assert_eq!(press(&mut screen, &cluster_data, "/t-4\n"), None);
        assert_eq!((screen.page, screen.row), (Page::Stores, 1));
        assert_eq!(
            press(&mut screen, &cluster_data, "/q\u{1b}"),
            None,
            "a letter in the search is no command"
        );
        press(&mut screen, &cluster_data, "/nobody\n");
        assert!(screen.notice.as_ref().unwrap().contains("nobody"));
    }

    #[test]
    fn an_open_pane_is_what_moves() {
        let (mut screen, cluster_data) = (Screen::default(), cluster_data());
        press(&mut screen, &cluster_data, "j?jjjk");
        assert_eq!((screen.row, screen.scroll), (1, 2));
        press(&mut screen, &cluster_data, "?");
        assert_eq!(screen.scroll, 0, "what is opened begins at its first line");
        press(&mut screen, &cluster_data, "\u{1b}k");
        assert_eq!((screen.row, screen.pane.is_some()), (0, false));
    }

    #[test]
    fn only_the_last_question_is_served_and_none_once_the_pane_is_closed() {
        let (mut screen, cluster_data) = (Screen::default(), cluster_data());
        let lines = |text: &str| vec![text.to_owned()];
        let (first, second) = (screen.ask(), screen.ask());
        screen.responded(second, lines("second"));
        screen.responded(first, lines("first, late"));
        assert_eq!(screen.pane, Some(lines("second")));
        for closing in ["\u{1b}", "gs"] {
            let third = screen.ask();
            press(&mut screen, &cluster_data, closing);
            screen.responded(third, lines("third"));
            assert_eq!(screen.pane, None, "{closing:?}");
        }
        let fourth = screen.ask();
        press(&mut screen, &cluster_data, "?");
        screen.responded(fourth, lines("fourth"));
        assert_ne!(screen.pane, Some(lines("fourth")), "the help was asked for later");
    }

    #[test]
    fn leaving_and_holding() {
        let (mut screen, cluster_data) = (Screen::default(), cluster_data());
        press(&mut screen, &cluster_data, " ");
        assert!(screen.paused);
        assert_eq!(press(&mut screen, &cluster_data, "gmy"), Some(UserAction::Copy(Page::Members)));
        assert_eq!(press(&mut screen, &cluster_data, "q"), Some(UserAction::Quit));
    }
}
